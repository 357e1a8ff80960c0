// Turns the counters of successive answers into rates.

import { svg } from "./dom.js";
import { amount } from "./format.js";

/** @typedef {{time: number, connections: number, bytes: number}} Sample */
/** @typedef {{connections: number, bytes: number}} Rate */

const maxSamples = 60;
/** Samples that are further apart than this, in milliseconds, start a new series. */
const maxGap = 10_000;
/** Samples that are closer than this give no exact rate. Typing in a filter asks that often. */
const minGap = 700;

/** @type {Map<string, Sample[]>} */
const series = new Map();

/**
 * measure records the sum of counters, and returns the recent rates per second, the newest last.
 * @param {string} key
 * @param {(ApiCounters | undefined)[]} counters
 * @returns {Rate[]}
 */
export function measure(key, counters) {
  const time = performance.now();
  const sum = (/** @type {"connections" | "bytes"} */ name) => counters.reduce((total, c) => total + (c?.[name] ?? 0), 0);
  const sample = { time, connections: sum("connections"), bytes: sum("bytes") };

  for (const [other, samples] of series) {
    if (time - samples[samples.length - 1].time > maxGap) {
      series.delete(other);
    }
  }

  let samples = series.get(key) ?? [];
  const last = samples.at(-1);
  if (!last || sample.connections < last.connections || sample.bytes < last.bytes) {
    samples = [sample]; // a frontend was recreated
  } else if (time - last.time >= minGap) {
    samples = [...samples.slice(-maxSamples), sample];
  }
  series.set(key, samples);

  return samples.slice(1).map((s, i) => {
    const seconds = (s.time - samples[i].time) / 1000;
    return { connections: (s.connections - samples[i].connections) / seconds, bytes: (s.bytes - samples[i].bytes) / seconds };
  });
}

/**
 * rateText formats the mean of the last three rates.
 * @param {Rate[]} rates
 * @param {keyof Rate} name
 * @returns {string}
 */
export function rateText(rates, name) {
  const recent = rates.slice(-3);
  if (recent.length === 0) {
    return "…";
  }

  const mean = recent.reduce((total, r) => total + r[name], 0) / recent.length;
  return name === "bytes" ? amount(Math.round(mean), "B/s") : amount(mean);
}

/**
 * sparkline draws the connections of the last minute. It stays empty without any.
 * @param {Rate[]} rates
 * @returns {SVGElement}
 */
export function sparkline(rates) {
  const height = 16;
  const peak = Math.max(0, ...rates.map((r) => r.connections));
  const point = (/** @type {Rate} */ r, /** @type {number} */ i) =>
    `${maxSamples - rates.length + i},${(height - 1 - ((height - 2) * r.connections) / peak).toFixed(1)}`;

  const line = peak > 0 && svg("polyline", { points: rates.map(point).join(" ") });
  return svg("svg", { class: "sparkline", viewBox: `0 0 ${maxSamples} ${height}`, "aria-hidden": "true" }, line);
}

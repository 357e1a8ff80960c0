// Formats numbers, times and addresses.

/**
 * @param {number} n
 * @returns {string}
 */
export function count(n) {
  return n.toLocaleString("en");
}

/**
 * @param {number} n
 * @param {string} noun
 * @returns {string}
 */
export function plural(n, noun) {
  return `${count(n)} ${noun}${n === 1 ? "" : "s"}`;
}

/**
 * amount formats a number with an SI prefix before its unit: 0.4, 12k, 3.4 MB/s.
 * @param {number} n
 * @param {string} unit
 * @returns {string}
 */
export function amount(n, unit = "") {
  const prefixes = ["", "k", "M", "G", "T", "P", "E"];
  let i = 0;
  for (; n >= 999.5 && i < prefixes.length - 1; i++) {
    n /= 1000;
  }

  const digits = n < 9.95 && !Number.isInteger(n) ? 1 : 0;
  return n.toFixed(digits) + (unit && " ") + prefixes[i] + unit;
}

/**
 * @param {number} share from 0 to 1
 * @returns {string}
 */
export function percent(share) {
  return (100 * share).toFixed(share > 0 && share < 0.0995 ? 1 : 0) + " %";
}

/**
 * clock formats a time in the browser's zone, with the date unless it is today. An age would depend on two clocks.
 * @param {string | Date} time
 * @returns {string}
 */
export function clock(time) {
  const date = new Date(time);
  const text = date.toLocaleString("sv"); // 2026-01-31 23:59:59
  return date.toDateString() === new Date().toDateString() ? text.slice(11) : text;
}

/**
 * @param {string} address
 * @param {number} port
 * @returns {string}
 */
export function addressAndPort(address, port) {
  return (address.includes(":") ? `[${address}]` : address) + ":" + port;
}

/**
 * @param {ApiOrigin} origin
 * @returns {string}
 */
export function place(origin) {
  return [origin.file, origin.line].filter(Boolean).join(":");
}

/**
 * @param {Record<string, string> | undefined} labels
 * @returns {string[]}
 */
export function labelTexts(labels) {
  return Object.entries(labels ?? {}).map(([key, value]) => `${key}=${value}`);
}

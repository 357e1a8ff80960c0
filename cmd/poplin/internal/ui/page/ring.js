// Draws the nodes on a ring, with the paths of the overlay between them.

import { svg } from "./dom.js";
import { plural } from "./format.js";
import { address } from "./parts.js";

/** @typedef {{x: number, y: number, angle: number}} Point */

const width = 440;

/** Up to this number of nodes, the picture has level labels with subnets, and also the paths that work. */
const maxDetailed = 8;
/** Beyond this number, only nodes with trouble have a label. */
const maxLabelled = 72;
const maxLabelLength = 14;

/**
 * @param {ApiOverview} overview
 * @returns {SVGElement}
 */
export function ring(overview) {
  const nodes = [...(overview.nodes ?? [])].sort((a, b) => a.name.localeCompare(b.name, "en", { numeric: true }));
  const paths = overview.paths ?? [];
  const isDetailed = nodes.length <= maxDetailed;

  const radius = nodes.length === 1 ? 0 : isDetailed ? 88 : 136;
  const start = nodes.length === 2 ? -180 : -90;

  /** @type {Map<string, Point>} */
  const points = new Map();
  nodes.forEach((node, i) => {
    const angle = start + (360 * i) / nodes.length;
    const radians = (angle * Math.PI) / 180;
    points.set(node.name, { x: Math.round(radius * Math.cos(radians)), y: Math.round(radius * Math.sin(radians)), angle });
  });

  // On a full ring, a path bends through the centre. A straight one between neighbours would be hidden by the nodes.
  const at = (/** @type {string} */ name) => `${points.get(name)?.x} ${points.get(name)?.y}`;
  const line = (/** @type {string} */ from, /** @type {string} */ to, /** @type {string} */ kind) =>
    svg("path", { class: kind, d: `M ${at(from)} ${isDetailed ? "L" : "Q 0 0"} ${at(to)}` });

  const alive = nodes.filter((n) => n.state === "alive" || n.state === "stopped").map((n) => n.name);
  const works = (/** @type {string} */ a, /** @type {string} */ b) => a < b && !paths.some((p) => p.from === a && p.to === b);
  const working = isDetailed
    ? alive.flatMap((a) => alive.filter((b) => works(a, b)).map((b) => line(a, b, "working")))
    : svg("circle", { class: "working", r: radius });

  // A label above or below a node needs more space than one beside it.
  const edges = [...points.values()].flatMap(({ x, y }) => (x === 0 ? [y - 60, y + 56] : [y - 34, y + 34]));
  const top = isDetailed ? Math.min(...edges) : -width / 2;
  const bottom = isDetailed ? Math.max(...edges) : width / 2;

  return svg(
    "svg",
    {
      class: "ring",
      viewBox: `${-width / 2} ${top} ${width} ${bottom - top}`,
      role: "img",
      "aria-label": `${plural(nodes.length, "node")}, ${plural(paths.length, "broken path")}`,
    },
    svg("g", {}, working),
    svg("g", {}, paths.map((p) => line(p.from, p.to, "broken"))),
    svg("g", {}, nodes.map((node) => dot(node, /** @type {Point} */ (points.get(node.name)), nodes.length))),
  );
}

/**
 * dot draws a node. It takes no focus, because the cards have the same links.
 * @param {ApiNode} node
 * @param {Point} point
 * @param {number} total
 * @returns {SVGElement}
 */
function dot(node, point, total) {
  const isDetailed = total <= maxDetailed;
  const hasLabel = total <= maxLabelled || node.level === "critical";

  return svg(
    "a",
    { class: `${node.level} ${node.state}`, href: address("node", { name: node.name }), tabindex: -1 },
    svg("title", {}, `${node.name}: ${node.state}, ${node.podsReady} of ${plural(node.pods, "pod")} ready`),
    svg("circle", { cx: point.x, cy: point.y, r: isDetailed ? 11 : Math.max(2, Math.min(6, 260 / total)) }),
    isDetailed ? levelLabel(node, point) : hasLabel && radialLabel(node, point),
  );
}

/**
 * @param {ApiNode} node
 * @param {Point} point
 * @returns {SVGElement}
 */
function levelLabel(node, { x, y }) {
  const side = Math.sign(x);
  const left = x + 18 * side;
  const top = side !== 0 ? y - 2 : y > 0 ? y + 27 : y - 32;

  return svg(
    "text",
    { x: left, y: top, "text-anchor": ["end", "middle", "start"][side + 1] },
    shorten(node.name),
    svg("tspan", { x: left, dy: 14 }, node.state === "failed" ? "does not answer" : shorten(node.subnets?.[0] ?? "", 18)),
  );
}

/**
 * radialLabel points away from the centre, and is never upside down.
 * @param {ApiNode} node
 * @param {Point} point
 * @returns {SVGElement}
 */
function radialLabel(node, { x, y, angle }) {
  const isLeft = angle > 90;
  const attributes = {
    class: "radial",
    transform: `translate(${x} ${y}) rotate(${isLeft ? angle - 180 : angle})`,
    x: isLeft ? -11 : 11,
    y: 4,
    "text-anchor": isLeft ? "end" : "start",
  };
  return svg("text", attributes, shorten(node.name, 11));
}

/**
 * shorten keeps both ends of a name, because the names of hosts often differ only in their last characters.
 * @param {string} text
 * @param {number} length
 * @returns {string}
 */
function shorten(text, length = maxLabelLength) {
  const end = Math.floor(length / 2);
  return text.length <= length ? text : text.slice(0, length - end - 1) + "…" + text.slice(-end);
}

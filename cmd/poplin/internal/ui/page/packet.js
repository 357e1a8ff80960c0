// The form of `poplin explain packet`, and the picture of the packet's paths.

import { ask, orRefusal, Refusal } from "./daemon.js";
import { h } from "./dom.js";
import { addressAndPort, clock, count, percent, place } from "./format.js";
import { badge, code, failure, field, local, mark, nodeLink, note, podLink, prose, section, table, unbroken } from "./parts.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {{trace: ApiPacketExplanation | Refusal, time: Date}} Answer */

const maxPaths = 20;

/** @type {Map<string | undefined, string>} */
const levels = new Map([["passes", "good"], ["partly", "warning"], ["unknown", "pending"], ["fails", "critical"]]);

const titles = new Map([
  ["passes", "The connection gets through"],
  ["partly", "Only some connections get through"],
  ["unknown", "The documents do not tell whether the connection gets through"],
  ["fails", "The connection fails"],
]);

/**
 * The daemon traces a packet between two rounds, so the answer is kept until the user asks again.
 * Updates that start while it is awaited share it.
 * @type {{query: string, answer: Promise<Answer>} | undefined}
 */
let last;

/** forgetTrace makes the next update trace the packet again. */
export function forgetTrace() {
  last = undefined;
}

/**
 * @param {string | undefined} from
 * @param {string} to
 * @returns {Promise<Answer>}
 */
async function traceOnce(from, to) {
  const query = `${from} ${to}`;
  if (last?.query !== query) {
    last = { query, answer: orRefusal(ask("packet", { from, to })).then((trace) => ({ trace, time: new Date() })) };
  }

  const own = last;
  try {
    return await own.answer;
  } catch (error) {
    if (last === own) {
      forgetTrace(); // the daemon is away
    }
    throw error;
  }
}

/** @type {import("./parts.js").View} */
export async function showPacket({ from, to }, overview) {
  const answer = to && (await traceOnce(from, to));
  const [pods, services] = await Promise.all([ask("pods", { node: overview.node }), ask("services")]);
  const senders = (pods.pods ?? []).map((p) => h("option", { value: `${p.namespace}/${p.name}` }));

  const content = [
    h("h1", {}, "Trace a packet"),
    note("Says whether a connection gets through the cluster, and what the rules of this node do with it. Nothing is sent."),
    h(
      "form",
      { class: "fields", "data-key": "form", "data-view": "packet" },
      field("from", "From: a pod, a node or an address", from, { list: "senders", placeholder: "this host" }),
      field("to", "To: NAME:PORT, ADDRESS:PORT or a URL", to, { list: "targets", required: true }),
      h("button", {}, "Trace"),
      h("datalist", { id: "senders" }, senders),
      h("datalist", { id: "targets" }, (services.services ?? []).flatMap(targets)),
    ),
    answer && (answer.trace instanceof Refusal ? failure(answer.trace) : [verdict(answer.trace, answer.time), result(answer.trace)]),
  ];
  return { title: "Trace a packet", content };
}

/**
 * @param {ApiService} service
 * @returns {Child[]}
 */
function targets(service) {
  return (service.frontends ?? []).map((f) => {
    const value = f.address && `${addressAndPort(f.address, f.port)}/${f.protocol.toLowerCase()}`;
    return value && h("option", { value }, `${service.namespace}/${service.name}`);
  });
}

/**
 * verdict shows the answer of the whole cluster, and where this node contradicts it.
 * @param {ApiPacketExplanation} trace
 * @param {Date} time
 * @returns {Child}
 */
function verdict({ reach, warnings, node }, time) {
  const level = warnings ? "critical" : (levels.get(reach.verdict) ?? "pending");
  const title = warnings ? `The rules of ${node} differ from the documents` : titles.get(reach.verdict);
  const ways = [...(reach.ways ?? [])].sort((a, b) => Number(a.verdict === "passes") - Number(b.verdict === "passes"));
  const remedy = (/** @type {ApiReachWay} */ w) => w.remedy && h("p", { class: "remedy" }, h("b", {}, "Remedy: "), prose(w.remedy));

  return section(
    "Verdict",
    note("at " + clock(time)),
    h("p", { role: "status" }, h("b", { class: "marked" }, mark(level), title)),
    (warnings ?? []).map((text) => h("p", {}, prose(text))),
    table(ways.slice(0, maxPaths), (w) => `${w.server} ${w.reason}`, [
      { title: "Server", cell: (w) => w.server && unbroken(w.server) },
      { title: "By the documents", cell: (w) => badge(levels.get(w.verdict) ?? "pending", w.verdict) },
    ], (w) => [w.reason && prose(w.reason), remedy(w)]),
    ways.length > maxPaths && note(`and ${count(ways.length - maxPaths)} more`),
  );
}

/**
 * @param {ApiPacketExplanation} trace
 * @returns {Child}
 */
function result(trace) {
  const paths = trace.paths ?? [];
  const notes = (trace.notes ?? []).map((text) => note(prose(text)));
  if (paths.length === 0) {
    return section("No path through this node", local(trace.node), notes);
  }

  const steps = (trace.steps ?? []).map((step, i) => ({ ...step, key: String(i) }));
  const groups = new Set(steps.flatMap((s) => (s.verdict?.startsWith("goto ") ? [s.elements?.at(-1)?.group] : [])));
  const service = [...groups].find((group) => group?.startsWith("service "));
  // Another node may have translated the destination already.
  const isAsDialed = trace.from.node === trace.node || paths.some((p) => p.translated || trace.to.startsWith(p.destination + "/"));

  const picture = h(
    "div",
    { class: "trace" },
    stop("From", owner(trace.from), code(trace.from.address)),
    hop(null),
    stop(`Rules of ${trace.node}`, service, isAsDialed && code(trace.to)),
    h("ul", { class: "branches" }, paths.slice(0, maxPaths).map(branch)),
  );

  const rules = table(steps, (s) => s.key, [
    { title: "Hook", cell: (s) => s.hook },
    { title: "Chain", cell: (s) => s.chain },
    { title: "Rule", cell: (s) => code(s.rule) },
    { title: "Element", cell: (s) => (s.elements ?? []).map((e) => h("div", {}, code(e.key), " ", place(e.origin))) },
  ]);

  return section(
    paths.length === 1 ? "Path" : `${count(paths.length)} possible paths`,
    local(trace.node),
    picture,
    paths.length > maxPaths && note(`and ${count(paths.length - maxPaths)} more`),
    notes,
    steps.length > 0 && h("details", {}, h("summary", {}, "Rules that match on all paths"), rules),
  );
}

/**
 * @param {ApiPacketEnd} end
 * @returns {Child}
 */
function owner(end) {
  return end.pod ? [podLink(end.pod), end.node && [" on ", nodeLink(end.node)]] : nodeLink(end.node) || "outside of the cluster";
}

/**
 * @param {Child} title
 * @param {...Child} lines
 * @returns {HTMLElement}
 */
function stop(title, ...lines) {
  return h("div", { class: "stop" }, h("small", {}, title), lines.map((line) => line && h("div", {}, line)));
}

/**
 * @param {Child} label
 * @returns {HTMLElement}
 */
function hop(label) {
  return h("div", { class: "hop" }, h("small", {}, label));
}

/**
 * @param {ApiPacketPath} path
 * @returns {HTMLElement}
 */
function branch(path) {
  const arrives = path.outcome === "forwarded" || path.outcome === "delivered";
  const checks = path.policies ?? [];
  const expected = levels.get(path.verdict) ?? (checks.some((c) => c.verdict === "denied") ? "critical" : "good");
  const isInDoubt = path.reason || checks.some((c) => c.verdict === "audited");
  const level = !arrives ? "critical" : expected === "good" && isInDoubt ? "warning" : expected;
  const later = new Map([["critical", ", then stopped"], ["warning", ", then stopped in part"]]).get(expected) ?? "";

  const check = (/** @type {ApiPolicyCheck} */ c) => [
    badge(c.verdict === "allowed" ? "good" : c.verdict === "denied" ? "critical" : "warning", c.direction),
    [" ", c.verdict, " at ", unbroken(c.end.pod)],
  ];

  const hasEnd = arrives || path.translated || checks.length > 0;
  return h(
    "li",
    { class: level },
    hop([h("b", {}, percent(path.share)), arrives && path.link && ` via ${path.link}`]),
    stop(
      badge(level, path.outcome + (arrives ? later : "")),
      hasEnd && [owner(path.endpoint), " ", code(path.destination.replace(/:0$/, ""))],
      path.masqueraded && note(["the source becomes ", code(path.source)]),
      path.reason && prose(path.reason),
      ...checks.map(check),
    ),
  );
}

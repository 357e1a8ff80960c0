// What is open on all nodes, as in `poplin status ports`.

import { recent } from "./daemon.js";
import { h } from "./dom.js";
import { clock, place, plural } from "./format.js";
import { badge, code, field, filters, note, pager, pageSize, prose, section, table, unbroken } from "./parts.js";

/** shownItems limits the rules and the denied clients of a port until the user asks for all. */
const shownItems = 3;

const modes = new Map([
  ["off", "Poplin closes no port. Set `spec.firewall.mode` to `audit`."],
  ["audit", "All ports are still open. The table shows what `enforce` would do."],
]);

/** With the mode off, only another firewall knows who reaches a port. */
const withoutRules = new Map([["local", "this host"], ["unfiltered", "unknown"], ["closed", "nobody"]]);

const insideNote =
  "Local containers, pods and guests also reach every port. Of these, only guests reach a restricted SSH without an entry.";

const recentReport = recent("ports", (report) => report.nodes?.length ?? 1);

/** @type {import("./parts.js").View} */
export async function showPorts(query) {
  const report = await recentReport();
  const nodes = report.nodes ?? [];

  const words = (query.search ?? "").toLowerCase().split(/\s+/);
  const matches = (/** @type {string} */ text) => words.every((word) => text.toLowerCase().includes(word));
  const offset = Number(query.offset) || 0;

  // A node without ports gets one row, so that its mode is shown.
  const rows = nodes
    .flatMap((node) => (node.ports?.length ? node.ports : [undefined]).map((port) => ({ node, port })))
    .filter(({ node, port }) => matches(`${node.node} ${port ? searchText(port) : ""}`));
  const shown = rows.slice(offset, offset + pageSize);
  const portsOf = (/** @type {ApiFirewallNodePorts} */ node) => shown.flatMap((r) => (r.node === node && r.port ? [r.port] : []));

  const content = [
    h("h1", {}, "Ports"),
    nodes.some((n) => n.mode !== "off") && note(insideNote),
    note("Containers with their own address on the LAN (macvlan) are not listed or filtered."),
    note("Another firewall, on the host or in front of it, may close more ports."),
    filters("ports", field("search", "Node, port, program or client", query.search, { type: "search" })),
    (report.incomplete ?? []).map((reason) => note(prose(`The list is incomplete: ${reason}.`))),
    [...new Set(shown.map((r) => r.node))].map((node) => nodeSection(node, portsOf(node))),
    rows.length === 0 && note("No port was found."),
    pager("ports", query, rows.length),
  ];
  return { title: "Ports", content };
}

/**
 * @param {ApiFirewallNodePorts} node
 * @param {ApiFirewallPort[]} ports
 * @returns {HTMLElement}
 */
function nodeSection(node, ports) {
  const level = node.switchedOff ? "warning" : node.mode === "enforce" ? "good" : "pending";
  const mode = modes.get(node.mode);
  const sessions = ports.flatMap((p) => p.sessions ?? []);
  const meaning = node.switchedOff ? ["The firewall is off, because ", code(node.switchedOff), " exists."] : mode && prose(mode);

  return section(
    node.node,
    badge(level, `firewall ${node.mode}`),
    meaning && note(meaning),
    sessions.length > 0 && note(`Still connected to SSH, although no longer allowed: ${sessions.join(", ")}.`),
    ports.length > 0 ? portTable(ports, node.mode === "audit") : note("No port was found."),
  );
}

/**
 * @param {ApiFirewallPort[]} ports
 * @param {boolean} isAudit
 * @returns {HTMLElement}
 */
function portTable(ports, isAudit) {
  const denial = (/** @type {ApiFirewallDenial} */ d) => [code(d.address), ` (${plural(d.packets, "packet")}, ${clock(d.last)})`];

  return table(ports, (p) => [number(p), p.addresses, p.program].join(" "), [
    { title: "Port", cell: (p) => h("b", {}, number(p)) },
    { title: "Address", cell: (p) => (p.addresses ? lines(p.addresses.map(code)) : "all") },
    { title: "Program", cell: (p) => p.program && h("div", {}, unbroken(p.program), p.project && [" of project ", unbroken(p.project)]) },
    { title: isAudit ? "Would be open to" : "Open to", cell: (p) => withoutRules.get(p.access) ?? lines(senders(p)) },
    { title: "Because of", cell: (p) => !withoutRules.has(p.access) && lines(reasons(p).map(breakable)) },
    { title: isAudit ? "Would be denied" : "Denied", cell: (p) => lines((p.denied ?? []).map(denial)) },
  ]);
}

const number = (/** @type {ApiFirewallPort} */ p) => (p.port === 0 ? p.protocol : `${p.port}/${p.protocol}`);
const senders = (/** @type {ApiFirewallPort} */ p) => [...new Set(p.rules?.map((r) => r.from))];

const reason = (/** @type {ApiFirewallRule} */ r) => r.reason + (r.origin?.file ? ` (${place(r.origin)})` : "");
const reasons = (/** @type {ApiFirewallPort} */ p) => [...new Set(p.rules?.map(reason))];

/** breakable lets the long words of a text, such as paths, break after punctuation. */
const breakable = (/** @type {string} */ text) => text.split(/(\S{21,})/).map((part, i) => (i % 2 === 1 ? unbroken(part) : part));

/**
 * searchText returns the text in which the filter searches.
 * @param {ApiFirewallPort} p
 * @returns {string}
 */
function searchText(p) {
  const clients = p.denied?.map((d) => d.address);
  return [number(p), p.addresses, p.program, p.project, withoutRules.get(p.access) ?? senders(p), reasons(p), clients].join(" ");
}

/**
 * lines shows the first items of a list below each other, and the others on demand.
 * @param {import("./dom.js").Child[]} items
 * @returns {import("./dom.js").Child}
 */
function lines(items) {
  const all = items.map((item) => h("div", {}, item));
  const rest = all.slice(shownItems);
  const more = rest.length > 0 && h("details", { class: "inline" }, h("summary", {}, `${rest.length} more`), rest);

  return all.length > 0 && h("div", {}, all.slice(0, shownItems), more);
}

// The connections that NetworkPolicy has denied on all nodes, the open ones that it would deny, and the policies.

import { recent } from "./daemon.js";
import { h } from "./dom.js";
import { addressAndPort, amount, clock, place } from "./format.js";
import {
  badge, code, field, filters, link, local, nodeLink, note, pager, pageSize, podLink, prose, section, table, unbroken,
} from "./parts.js";

const modes = new Map([
  ["off", "Policies are off. Set `spec.networkPolicy` of the Cluster to `audit` or `enforce`."],
  ["audit", "Policies are audited: denied connections are listed, and pass."],
  ["enforce", "Policies are enforced: denied connections are dropped."],
]);

const recentReport = recent("policies", (report) => report.cluster?.nodes?.length ?? 1);

/** @type {import("./parts.js").View} */
export async function showDenials(query) {
  const report = await recentReport();
  const all = report.cluster ?? report;
  const words = (query.search ?? "").toLowerCase().split(/\s+/);
  const matches = (/** @type {string} */ text) => words.every((word) => text.includes(word));
  const denials = (all.denials ?? []).filter((d) => matches(describe(d)));
  const open = (report.cluster?.openConnections ?? []).filter((c) => matches(describeOpen(c)));
  const offset = Number(query.offset) || 0;

  const content = [
    h("div", { class: "heading" }, h("h1", {}, "Denied connections"), !report.cluster && local(report.node)),
    note([prose(modes.get(report.mode) ?? report.mode), " Denials are listed for a day."]),
    filters("denials", field("search", "Pod, address or port", query.search, { type: "search" })),
    (all.incomplete ?? []).map((reason) => note(prose(`The list is incomplete: ${reason}.`))),
    denials.length > 0 ? denialTable(denials.slice(offset, offset + pageSize)) : note("No denial was found."),
    pager("denials", query, denials.length),
    report.cluster && section("Open connections", note("that the policies would deny if they were made again"), openTable(open)),
    !!report.policies?.length && section("Policies", null, policyTable(report.policies, report.node)),
  ];
  return { title: "Denied connections", content };
}

/** @typedef {ApiDenial | ApiOpenConnection} Flow */

/**
 * @param {Flow} f
 * @returns {string}
 */
function describeFlow(f) {
  return [f.from.pod, f.from.address, f.to.pod, f.to.address, `${f.port}/${f.protocol}`].join(" ");
}

/**
 * describe returns the text that identifies a denial, and in which the filter searches.
 * @param {ApiDenial} d
 * @returns {string}
 */
function describe(d) {
  return [describeFlow(d), d.direction, d.action, d.node].join(" ").toLowerCase();
}

/**
 * describeOpen is describe for an open connection.
 * @param {ApiOpenConnection} c
 * @returns {string}
 */
function describeOpen(c) {
  return [describeFlow(c), ...(c.directions ?? [])].join(" ").toLowerCase();
}

const end = (/** @type {ApiPacketEnd} */ e) => (e.pod ? podLink(e.pod) : [code(e.address), e.node && ` (${e.node})`]);
const target = (/** @type {Flow} */ f) => (f.port ? `${addressAndPort(f.to.address, f.port)}/${f.protocol}` : f.to.address);

/** @type {import("./parts.js").Column<Flow>[]} */
const endColumns = [
  { title: "Source", cell: (f) => end(f.from) },
  { title: "Destination", cell: (f) => end(f.to) },
  { title: "Port", cell: (f) => (f.port ? `${f.port}/${f.protocol}` : f.protocol) },
];

/** @type {import("./parts.js").Column<Flow>} */
const reasonColumn = { title: "Reason", cell: (f) => link("packet", { from: f.from.address, to: target(f) }, "Trace") };

/**
 * @param {ApiDenial[]} denials
 * @returns {HTMLElement}
 */
function denialTable(denials) {
  return table(denials, describe, [
    ...endColumns,
    { title: "Denied at", cell: (d) => d.direction },
    { title: "Action", cell: (d) => badge(d.action === "dropped" ? "critical" : "warning", d.action) },
    { title: "Node", cell: (d) => nodeLink(d.node) },
    { title: "Packets", isNumber: true, cell: (d) => amount(d.packets) },
    { title: "Last", cell: (d) => clock(d.last) },
    reasonColumn,
  ]);
}

/**
 * @param {ApiOpenConnection[]} open
 * @returns {import("./dom.js").Child}
 */
function openTable(open) {
  if (open.length === 0) {
    return note("None was found.");
  }

  return [
    table(open.slice(0, pageSize), describeOpen, [
      ...endColumns,
      { title: "Denied at", cell: (c) => c.directions?.join(", ") },
      { title: "Open", isNumber: true, cell: (c) => amount(c.connections) },
      reasonColumn,
    ]),
    open.length > pageSize && note(`and ${open.length - pageSize} more; use the filter to find them`),
  ];
}

/**
 * @param {ApiPolicy[]} policies
 * @param {string} node
 * @returns {import("./dom.js").Child}
 */
function policyTable(policies, node) {
  const maxPolicies = 200;
  const maxPods = 5;
  const pods = (/** @type {string[]} */ names) =>
    names.slice(0, maxPods).join(", ") + (names.length > maxPods ? ` and ${names.length - maxPods} more` : "");

  return [
    table(policies.slice(0, maxPolicies), (p) => `${p.namespace}/${p.name}`, [
      { title: "Policy", cell: (p) => h("b", {}, unbroken(`${p.namespace}/${p.name}`)) },
      { title: "Isolates", cell: (p) => p.directions?.join(", ") },
      { title: `Pods on ${node}`, cell: (p) => pods(p.pods ?? []) },
      { title: "Defined in", cell: (p) => unbroken(place(p.origin)) },
    ]),
    policies.length > maxPolicies && note([`and ${policies.length - maxPolicies} more: `, code("poplin status policies")]),
  ];
}

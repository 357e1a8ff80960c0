// The connections that NetworkPolicy has denied on this node, and the policies.

import { ask } from "./daemon.js";
import { h } from "./dom.js";
import { addressAndPort, amount, clock, place } from "./format.js";
import { badge, code, field, filters, link, local, note, pager, pageSize, podLink, prose, section, table } from "./parts.js";

const modes = new Map([
  ["off", "Policies are off. Set `spec.networkPolicy` of the Cluster to `audit` or `enforce`."],
  ["audit", "Policies are audited: denied connections are listed, and pass."],
  ["enforce", "Policies are enforced: denied connections are dropped."],
]);

/** @type {import("./parts.js").View} */
export async function showDenials(query) {
  const report = await ask("policies");
  const words = (query.search ?? "").toLowerCase().split(/\s+/);
  const denials = (report.denials ?? []).filter((d) => words.every((word) => describe(d).includes(word)));
  const offset = Number(query.offset) || 0;

  const content = [
    h("div", { class: "heading" }, h("h1", {}, "Denied connections"), local(report.node)),
    note([prose(modes.get(report.mode) ?? report.mode), " Each node lists the last day's denials for its own pods."]),
    filters("denials", field("search", "Pod, address or port", query.search, { type: "search" })),
    denials.length > 0 ? denialTable(denials.slice(offset, offset + pageSize)) : note("No denial was found."),
    pager("denials", query, denials.length),
    (report.incomplete ?? []).map((reason) => note(`The list is incomplete: ${reason}.`)),
    !!report.policies?.length && section("Policies", null, policyTable(report.policies, report.node)),
  ];
  return { title: "Denied connections", content };
}

/**
 * describe returns the text that identifies a denial, and in which the filter searches.
 * @param {ApiDenial} d
 * @returns {string}
 */
function describe(d) {
  return [d.from.pod, d.from.address, d.to.pod, d.to.address, `${d.port}/${d.protocol}`, d.direction, d.action].join(" ").toLowerCase();
}

/**
 * @param {ApiDenial[]} denials
 * @returns {HTMLElement}
 */
function denialTable(denials) {
  const end = (/** @type {ApiPacketEnd} */ e) => (e.pod ? podLink(e.pod) : [code(e.address), e.node && ` (${e.node})`]);
  const target = (/** @type {ApiDenial} */ d) => (d.port ? `${addressAndPort(d.to.address, d.port)}/${d.protocol}` : d.to.address);

  return table(denials, describe, [
    { title: "Source", cell: (d) => end(d.from) },
    { title: "Destination", cell: (d) => end(d.to) },
    { title: "Port", cell: (d) => (d.port ? `${d.port}/${d.protocol}` : d.protocol) },
    { title: "Denied at", cell: (d) => d.direction },
    { title: "Action", cell: (d) => badge(d.action === "dropped" ? "critical" : "warning", d.action) },
    { title: "Packets", isNumber: true, cell: (d) => amount(d.packets) },
    { title: "Last", cell: (d) => clock(d.last) },
    { title: "Reason", cell: (d) => link("packet", { from: d.from.address, to: target(d) }, "Trace") },
  ]);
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
      { title: "Policy", cell: (p) => h("b", {}, `${p.namespace}/${p.name}`) },
      { title: "Isolates", cell: (p) => p.directions?.join(", ") },
      { title: `Pods on ${node}`, cell: (p) => pods(p.pods ?? []) },
      { title: "Defined in", cell: (p) => place(p.origin) },
    ]),
    policies.length > maxPolicies && note([`and ${policies.length - maxPolicies} more: `, code("poplin status policies")]),
  ];
}

// The list of services, and the view of one with its endpoints.

import { ask } from "./daemon.js";
import { h } from "./dom.js";
import { addressAndPort, amount, count, labelTexts, percent, place, plural } from "./format.js";
import {
  badge, code, facts, field, filters, link, local, nodeLink, note, pager, pageSize, podLink, prose, section, table, unbroken,
} from "./parts.js";
import { measure, rateText, sparkline } from "./rates.js";

/** @typedef {import("./dom.js").Child} Child */

/** maxEndpoints limits the rows of one port. The unused endpoints come first. */
const maxEndpoints = 200;
/** A longer reason stands below its row. */
const maxReasonInCell = 60;

/** @type {import("./parts.js").View} */
export async function showServices(query) {
  const list = await ask("services", { ...query, limit: pageSize });
  const summary = plural(list.total, "service") + (list.unavailable > 0 ? `, ${count(list.unavailable)} without a ready endpoint` : "");

  const content = [
    h("div", { class: "heading" }, h("h1", {}, "Services"), note(summary)),
    filters(
      "services",
      field("search", "Name, type, address or port", query.search, { type: "search" }),
      field("namespace", "Namespace", query.namespace),
    ),
    serviceTable(list),
    pager("services", query, list.total),
  ];
  return { title: "Services", content };
}

/**
 * @param {ApiServices} list
 * @returns {Child}
 */
export function serviceTable(list) {
  if (!list.services?.length) {
    return note("No service was found.");
  }

  const rows = list.services.map((service) => {
    const name = `${service.namespace}/${service.name}`;
    const counters = (service.frontends ?? []).map((f) => f.counters);
    return { ...service, name, rates: counters.length > 0 ? measure(name, counters) : null };
  });

  const addresses = (/** @type {ApiService} */ s) => [...(s.clusterIPs ?? []), ...(s.externalIPs ?? [])].map((a) => h("div", {}, code(a)));
  return [
    note(["Rates: ", local(list.node)]),
    table(rows, (s) => s.name, [
      { title: "Service", cell: (s) => h("b", {}, link("service", { name: s.name }, unbroken(s.name))) },
      { title: "Type", cell: (s) => s.type },
      { title: "Addresses", cell: addresses },
      { title: "Ports", cell: (s) => s.ports?.join(", ") },
      { title: "Endpoints", cell: (s) => s.type !== "ExternalName" && readiness(s.endpointsReady, s.endpoints) },
      { title: "Connections/s", isNumber: true, cell: (s) => s.rates && [sparkline(s.rates), rateText(s.rates, "connections")] },
      { title: "Traffic", isNumber: true, cell: (s) => s.rates && rateText(s.rates, "bytes") },
    ]),
  ];
}

/**
 * @param {number} ready
 * @param {number} all
 * @returns {HTMLElement}
 */
function readiness(ready, all) {
  const level = ready === 0 ? "critical" : ready < all ? "warning" : "good";
  return badge(level, all === 0 ? "none" : `${count(ready)} of ${count(all)} ready`);
}

/** @type {import("./parts.js").View} */
export async function showService(query, overview) {
  const service = await ask("service", { name: query.name });
  const name = `${service.namespace}/${service.name}`;
  const labelSelector = labelTexts(service.selector).join(",");
  const selected = ["pods with ", link("pods", { namespace: service.namespace, labelSelector }, labelSelector)];

  const content = [
    h("h1", {}, unbroken(name)),
    facts({
      Type: service.type,
      "Defined in": unbroken(place(service.origin)),
      Endpoints: service.type !== "ExternalName" && (labelSelector ? selected : "from EndpointSlices"),
      Notes: (service.notes ?? []).map((text) => h("div", {}, prose(text))),
    }),
    (service.ports ?? []).map((port) => section(portTitle(port), null, frontendTable(name, port, overview), endpointTable(port))),
    service.notSelected &&
      section(
        "Pods that match only a part of the selector",
        null,
        table(service.notSelected, (e) => `${e.pod} ${e.node}`, [
          { title: "Pod", cell: (e) => podLink(e.pod ?? "") },
          { title: "Reason", cell: (e) => prose(e.reason) },
          { title: "Defined by", cell: (e) => unbroken(place(e.origin)) },
        ]),
      ),
  ];
  return { title: name, content };
}

/**
 * @param {ApiExplainedPort} port
 * @returns {string}
 */
function portTitle(port) {
  if (!port.port) {
    return `All ports, ${port.family}`;
  }
  return ["Port", port.name, `${port.port}/${port.protocol} → ${port.targetPort},`, port.family].filter(Boolean).join(" ");
}

/**
 * @param {string} service
 * @param {ApiExplainedPort} port
 * @param {ApiOverview} overview
 * @returns {Child}
 */
function frontendTable(service, port, overview) {
  const kinds = new Map([["clusterIP", "cluster IP"], ["nodePort", "node port"], ["loadBalancer", "load balancer"]]);
  const ownAddress = overview.nodes?.find((n) => n.name === overview.node)?.address ?? "";

  const rows = (port.frontends ?? []).map((f) => {
    const key = [service, f.kind, f.family, f.address, f.port, f.protocol].join(" ");
    const target = f.address ?? (ownAddress.includes(":") === (f.family === "IPv6") && ownAddress);
    const to = target && addressAndPort(target, f.port) + "/" + f.protocol.toLowerCase();
    const title = [kinds.get(f.kind) ?? "external IP", " ", code(f.address ? addressAndPort(f.address, f.port) : f.port)];
    return { ...f, key, title, trace: to && link("packet", { to }, "Trace"), rates: measure(key, [f.counters]) };
  });

  return rows.length > 0 && [
    note(["Rates and shares: ", local(overview.node)]),
    table(rows, (f) => f.key, [
      { title: "Frontend", cell: (f) => f.title },
      { title: "Sends to", cell: destination },
      { title: "Connections/s", isNumber: true, cell: (f) => [sparkline(f.rates), rateText(f.rates, "connections")] },
      { title: "Traffic", isNumber: true, cell: (f) => rateText(f.rates, "bytes") },
      { title: "Connections", isNumber: true, cell: (f) => f.counters && amount(f.counters.connections) },
      { title: "Packet", cell: (f) => f.trace },
    ]),
  ];
}

/**
 * @param {ApiExplainedFrontend} frontend
 * @returns {Child}
 */
function destination(frontend) {
  /** @type {Record<string, () => Child>} */
  const texts = {
    all: () => "all ready endpoints",
    local: () => "endpoints on this node",
    refused: () => badge("critical", "no endpoint: refused"),
    dropped: () => badge("critical", "none on this node: dropped"),
  };

  return [
    texts[frontend.to]?.(),
    frontend.outside && h("div", {}, "external clients: ", texts[frontend.outside]?.()),
    frontend.restricted && h("div", {}, "allowed clients: ", frontend.sources?.join(", ") || "none"),
  ];
}

/**
 * @param {ApiExplainedPort} port
 * @returns {Child}
 */
function endpointTable(port) {
  const endpoints = [...(port.endpoints ?? [])].sort((a, b) => Number(a.in) - Number(b.in));
  if (endpoints.length === 0) {
    return note("This port has no endpoints.");
  }

  const share = (/** @type {number | undefined} */ slots, /** @type {number | undefined} */ all) => !!all && percent((slots ?? 0) / all);
  const isUsed = (/** @type {ApiExplainedEndpoint} */ e) => e.in || (!port.frontends?.length && e.reason === "ready");
  const isLong = (/** @type {ApiExplainedEndpoint} */ e) => e.reason.length > maxReasonInCell;
  const key = (/** @type {ApiExplainedEndpoint} */ e) => [e.pod, e.slice, e.node, e.address].join(" ");

  /** @type {import("./parts.js").Column<ApiExplainedEndpoint>[]} */
  const columns = [
    { title: "Endpoint", cell: (e) => (e.pod ? podLink(e.pod) : `slice ${e.slice}`) },
    { title: "Node", cell: (e) => nodeLink(e.node) },
    { title: "Address", cell: (e) => e.address && code(e.address) },
    { title: "State", cell: (e) => (isUsed(e) ? badge("good", "used") : badge("warning", "unused")) },
    { title: "Reason", cell: (e) => !isLong(e) && prose(e.reason) },
    { title: "Share", isNumber: true, cell: (e) => share(e.slots, port.slots) },
    { title: "Share with policy Local", isNumber: true, cell: (e) => share(e.localSlots, port.localSlots) },
  ];

  return [
    table(endpoints.slice(0, maxEndpoints), key, columns, (e) => [isLong(e) && prose(e.reason)]),
    endpoints.length > maxEndpoints && note([`and ${count(endpoints.length - maxEndpoints)} more: `, code("poplin explain service")]),
  ];
}

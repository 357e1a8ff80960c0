// The HTTP routes of each ingress class, with their endpoints, proxies and certificates.

import { ask } from "./daemon.js";
import { h } from "./dom.js";
import { amount, clock } from "./format.js";
import {
  badge, code, field, filters, labelled, link, local, mark, nodeLink, note, pager, pageSize, prose, section, table, unbroken,
} from "./parts.js";
import { siteStates } from "./sites.js";

const certificateLevels = new Map([["valid", "good"], ["pending", "pending"], ["unknown", "pending"], ["expiring", "warning"]]);
const worstFirst = ["critical", "warning", "pending", "good"];

/** @typedef {OfClass<ApiRoute> & ApiRouteVerdict} JudgedRoute */

/**
 * @template T
 * @typedef {T & {className: string}} OfClass
 */

/** @type {import("./parts.js").View} */
export async function showRoutes(query) {
  const report = await ask("routes");
  const classes = report.classes ?? [];
  const heading = h("h1", {}, "Routes");
  if (classes.length === 0) {
    const text = "There are no routes. Ingress documents are served only if `spec.ingress` of the Cluster has a class.";
    return { title: "Routes", content: [heading, note(prose(text))] };
  }

  const words = (query.search ?? "").toLowerCase().split(/\s+/);
  const matches = (/** @type {string[]} */ ...texts) => words.every((word) => texts.join(" ").toLowerCase().includes(word));
  const offset = Number(query.offset) || 0;

  /** @type {(c: ApiRouteClass, r: ApiRoute) => ApiRouteVerdict} */
  const verdictOf = (c, r) => report.verdicts?.[`${c.name} ${r.url}`] ?? { level: "pending", reason: "" };

  // What fails comes first, so that it is on the first page.
  const routes = classes
    .flatMap((c) => (c.routes ?? []).map((r) => ({ ...r, className: c.name, ...verdictOf(c, r) })))
    .filter((r) => matches(r.url, r.backend, r.document, r.className))
    .sort((a, b) => worstFirst.indexOf(a.level) - worstFirst.indexOf(b.level) || Number(!a.failure) - Number(!b.failure));
  const certificates = classes
    .flatMap((c) => (c.certificates ?? []).map((certificate) => ({ ...certificate, className: c.name })))
    .filter((c) => matches(c.name, c.className))
    .sort((a, b) => Number(a.state === "valid") - Number(b.state === "valid"));

  const content = [
    heading,
    filters("routes", field("search", "Host, path, service or class", query.search, { type: "search" })),
    routes.length > 0 ? routeTable(routes.slice(offset, offset + pageSize)) : note("No route was found."),
    pager("routes", query, routes.length),
    classes.map(uncountedNotes),
    section("Proxies", null, proxyTable(classes.filter((c) => !c.missing))),
    certificates.length > 0 && section("Certificates", local(report.node), certificateTable(certificates)),
  ];
  return { title: "Routes", content };
}

/**
 * shortList names the first values of a list, and counts the others.
 * @param {string[]} values
 * @returns {string}
 */
function shortList(values) {
  const shown = 3;
  return values.slice(0, shown).join(", ") + (values.length > shown ? ` and ${values.length - shown} more` : "");
}

/**
 * @param {JudgedRoute[]} routes
 * @returns {HTMLElement}
 */
function routeTable(routes) {
  const ranges = (/** @type {ApiRoute} */ r) =>
    (r.allow || r.deny) && (r.allow ? shortList(r.allow) : "all") + (r.deny ? ` except ${shortList(r.deny)}` : "");
  const clients = (/** @type {ApiRoute} */ r) =>
    [ranges(r), r.login && `with ${r.login}`, r.rateLimit && `under ${r.rateLimit}`].filter(Boolean).join(", ");

  /** @type {import("./parts.js").Column<JudgedRoute>[]} */
  const columns = [
    { title: "URL", cell: (r) => h("b", { class: "marked" }, mark(r.level), unbroken(r.url)) },
    { title: "Class", cell: (r) => r.className },
    { title: "Backend", cell: (r) => r.backend && link("service", { name: r.backend.split(":")[0] }, unbroken(r.backend)) },
    { title: "Endpoints", cell: (r) => unbroken(r.externalName) ?? endpointList(r.endpoints ?? []) },
    { title: "Errors in 5 min", cell: (r) => r.requests && errorShare(r.requests) },
    { title: "Defined in", cell: (r) => h("span", { title: r.document }, unbroken(r.place)) },
  ];

  return table(routes, (r) => `${r.className} ${r.url}`, columns, (r) => [
    labelled(capitalized(siteStates.get(r.level) ?? ""), r.reason),
    r.failure !== r.reason && labelled("Route", r.failure),
    labelled("Target", r.target),
    labelled("Clients", clients(r)),
    labelled("Last error", r.requests && lastError(r.requests)),
  ]);
}

/**
 * @param {string} word
 * @returns {string}
 */
function capitalized(word) {
  return word.charAt(0).toUpperCase() + word.slice(1);
}

/**
 * @param {string[]} endpoints
 * @returns {import("./dom.js").Child}
 */
function endpointList(endpoints) {
  const shown = 3;
  return [endpoints.slice(0, shown).map((e) => h("div", {}, code(e))), endpoints.length > shown && `and ${endpoints.length - shown} more`];
}

/**
 * errorShare rounds up, so that 0% means no error.
 * @param {ApiRouteRequests} requests
 * @returns {import("./dom.js").Child}
 */
function errorShare({ errors, total }) {
  return total > 0 && [`${Math.ceil((100 * errors) / total)}%`, h("div", { class: "note" }, `${amount(errors)} of ${amount(total)}`)];
}

/**
 * @param {ApiRouteRequests} r
 * @returns {string}
 */
function lastError(r) {
  return r.lastErrorTime ? `${clock(r.lastErrorTime)} on ${r.lastErrorNode}: ${r.lastError}` : "";
}

/**
 * @param {ApiRouteClass} c
 * @returns {import("./dom.js").Child}
 */
function uncountedNotes(c) {
  return (c.proxies ?? [])
    .filter((p) => p.uncounted)
    .map((p) => note(`Requests of the proxy of ${c.name} on ${p.node} are missing: ${p.uncounted}.`));
}

/**
 * @param {ApiRouteClass[]} classes
 * @returns {HTMLElement}
 */
function proxyTable(classes) {
  const nodes = (/** @type {ApiRouteClass} */ c, /** @type {boolean} */ running) =>
    (c.proxies ?? []).filter((p) => p.running === running).map((p, i) => [i > 0 && ", ", nodeLink(p.node)]);
  const advice = ["none; add a Pod with the label ", code("poplin/ingress-class")];
  const level = (/** @type {ApiRouteClass} */ c) => (c.proxies?.length && c.proxies.every((p) => p.running) ? "good" : "critical");

  return table(classes, (c) => c.name, [
    { title: "Class", cell: (c) => [mark(level(c)), h("b", {}, c.name)] },
    { title: "Running on", cell: (c) => (c.proxies?.length ? nodes(c, true) : advice) },
    { title: "Not running on", cell: (c) => nodes(c, false) },
  ]);
}

/**
 * @param {OfClass<ApiCertificate>[]} certificates
 * @returns {import("./dom.js").Child}
 */
function certificateTable(certificates) {
  const date = (/** @type {string | undefined} */ time) => time && clock(time);

  /** @type {import("./parts.js").Column<OfClass<ApiCertificate>>[]} */
  const columns = [
    { title: "Name", cell: (c) => h("b", {}, unbroken(c.name)) },
    { title: "Class", cell: (c) => c.className },
    { title: "State", cell: (c) => badge(certificateLevels.get(c.state) ?? "critical", c.state) },
    { title: "Origin", cell: (c) => c.origin },
    { title: "Issuer", cell: (c) => c.issuer },
    { title: "Expires", cell: (c) => date(c.notAfter) },
    { title: "Next attempt", cell: (c) => date(c.retry) },
  ];

  return [
    table(certificates.slice(0, pageSize), (c) => `${c.className} ${c.name}`, columns, (c) => [labelled("Failure", c.failure)]),
    certificates.length > pageSize && note([`and ${certificates.length - pageSize} more: `, code("poplin status routes")]),
    certificates.some((c) => c.state === "unknown") && note("Only a node with a running proxy of the class knows their state."),
  ];
}

// Finds sites, nodes, services and pods.

import { ask, orRefusal, Refusal } from "./daemon.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { code, link, mark, nodeLink, note, section, table, unbroken } from "./parts.js";
import { podTable } from "./pods.js";
import { serviceTable } from "./services.js";

/** limit is the number of results of each kind. */
const limit = 8;

/** @type {import("./parts.js").View} */
export async function showSearch({ search = "" }, overview) {
  const [services, pods, report] = await Promise.all([
    ask("services", { search, limit }),
    ask("pods", { search, limit }),
    orRefusal(ask("routes")),
  ]);

  const words = search.toLowerCase().split(/\s+/);
  const describe = (/** @type {ApiNode} */ n) => [n.name, n.address, n.version, n.revision, ...(n.subnets ?? [])].join(" ").toLowerCase();
  const nodes = (overview.nodes ?? []).filter((n) => words.every((word) => describe(n).includes(word)));

  const nodeTable = table(nodes.slice(0, limit), (n) => n.name, [
    { title: "Node", cell: (n) => [mark(n.level), nodeLink(n.name)] },
    { title: "Address", cell: (n) => code(n.address) },
    { title: "Subnets", cell: (n) => (n.subnets ?? []).map((subnet) => h("div", {}, code(subnet))) },
    { title: "Revision", cell: (n) => code(n.revision) },
    { title: "Version", cell: (n) => unbroken(n.version) },
  ]);

  const routes = report instanceof Refusal ? [] : findRoutes(report, words);
  const routeTable = table(routes.slice(0, limit), (r) => `${r.url} ${r.place}`, [
    { title: "URL", cell: (r) => h("b", {}, link("routes", { search: r.url }, unbroken(r.url))) },
    { title: "Backend", cell: (r) => r.backend && link("service", { name: r.backend.split(":")[0] }, unbroken(r.backend)) },
    { title: "Defined in", cell: (r) => unbroken(r.place) },
  ]);

  const more = (/** @type {string} */ view, /** @type {number} */ total) => total > limit && link(view, { search }, `All ${count(total)}`);
  const content = [
    h("h1", {}, "Search"),
    routes.length > 0 && section("Sites", more("routes", routes.length), routeTable),
    nodes.length > 0 && section("Nodes", nodes.length > limit && note(`${limit} of ${nodes.length}`), nodeTable),
    services.total > 0 && section("Services", more("services", services.total), serviceTable(services)),
    pods.total > 0 && section("Pods", more("pods", pods.total), podTable(pods)),
    report instanceof Refusal && note(`The sites are not known: ${report.message}`),
    routes.length + nodes.length + services.total + pods.total === 0 &&
      note("No site, node, service or pod has this name, address, port or label."),
  ];
  return { title: "Search", content };
}

/**
 * findRoutes returns the routes whose URL, backend or document has all words. A word may also be a host name that a wildcard covers,
 * or a URL that was copied from a browser.
 * @param {ApiRouteList} report
 * @param {string[]} words
 * @returns {ApiRoute[]}
 */
function findRoutes(report, words) {
  const hostOf = (/** @type {string} */ url) => url.replace(/^https?:\/\//, "").split(/[/:?# ]/)[0];
  const has = (/** @type {ApiRoute} */ r, /** @type {string} */ word) =>
    [r.url, r.backend, r.document].join(" ").toLowerCase().includes(word) ||
    [hostOf(word), hostOf(word).replace(/^[^.]+/, "*")].some((host) => host.includes(".") && host === hostOf(r.url));

  return (report.classes ?? []).flatMap((c) => c.routes ?? []).filter((r) => words.every((word) => has(r, word)));
}

// Finds nodes, services and pods.

import { ask } from "./daemon.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { code, link, mark, nodeLink, note, section, table, unbroken } from "./parts.js";
import { podTable } from "./pods.js";
import { serviceTable } from "./services.js";

/** limit is the number of results of each kind. */
const limit = 8;

/** @type {import("./parts.js").View} */
export async function showSearch({ search = "" }, overview) {
  const [services, pods] = await Promise.all([ask("services", { search, limit }), ask("pods", { search, limit })]);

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

  const more = (/** @type {string} */ view, /** @type {number} */ total) => total > limit && link(view, { search }, `All ${count(total)}`);
  const content = [
    h("h1", {}, "Search"),
    nodes.length > 0 && section("Nodes", nodes.length > limit && note(`${limit} of ${nodes.length}`), nodeTable),
    services.total > 0 && section("Services", more("services", services.total), serviceTable(services)),
    pods.total > 0 && section("Pods", more("pods", pods.total), podTable(pods)),
    nodes.length + services.total + pods.total === 0 && note("No node, service or pod has this name, address, port or label."),
  ];
  return { title: "Search", content };
}

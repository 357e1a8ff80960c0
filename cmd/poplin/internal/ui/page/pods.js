// The pods and containers of all nodes.

import { ask, orRefusal, Refusal } from "./daemon.js";
import { h } from "./dom.js";
import { labelTexts, plural } from "./format.js";
import { badge, code, failure, field, filters, link, nodeLink, note, pager, pageSize, table, unbroken } from "./parts.js";

/** @type {import("./parts.js").View} */
export async function showPods(query) {
  const pods = await orRefusal(ask("pods", { ...query, limit: pageSize }));

  const content = [
    h("div", { class: "heading" }, h("h1", {}, "Pods"), !(pods instanceof Refusal) && note(plural(pods.total, "pod"))),
    filters(
      "pods",
      field("search", "Name, node or address", query.search, { type: "search" }),
      field("namespace", "Namespace", query.namespace),
      field("labelSelector", "Labels", query.labelSelector, { placeholder: "app=web,tier!=canary" }),
    ),
    pods instanceof Refusal ? failure(pods) : [podTable(pods), pager("pods", query, pods.total)],
  ];
  return { title: "Pods", content };
}

/**
 * @param {ApiPods} list
 * @returns {import("./dom.js").Child}
 */
export function podTable(list) {
  const warnings = (list.incomplete ?? []).map((reason) => note(`The list is incomplete: ${reason}.`));
  if (!list.pods?.length) {
    return [note("No pod was found."), warnings];
  }

  const addresses = (/** @type {ApiClusterPod} */ p) =>
    (p.addresses ?? []).map((a) => h("div", {}, code(a), p.hostNetwork && h("small", {}, " host network")));
  const labels = (/** @type {ApiClusterPod} */ p) =>
    labelTexts(p.labels).map((text) => [h("span", { class: "label" }, link("pods", { labelSelector: text }, unbroken(text))), " "]);

  /** @type {import("./parts.js").Column<ApiClusterPod>[]} */
  const columns = [
    { title: "Pod", cell: (p) => [h("b", {}, unbroken(`${p.namespace}/${p.name}`)), p.isClient && h("small", {}, " WireGuard client")] },
    { title: "Node", cell: (p) => nodeLink(p.node) },
    { title: "Addresses", cell: addresses },
    { title: "State", cell: (p) => (p.ready ? badge("good", "ready") : badge("warning", "not ready")) },
    { title: "Labels", cell: labels },
    { title: "Defined by", cell: (p) => unbroken(p.origin || p.engine) },
  ];
  return [table(list.pods, (p) => `${p.namespace}/${p.name} ${p.node}`, columns, (p) => [!p.ready && p.reason]), warnings];
}

// The compose projects, with their state on each host.

import { ask } from "./daemon.js";
import { h } from "./dom.js";
import { badge, code, field, filters, nodeLink, note, pager, pageSize, prose, table, unbroken } from "./parts.js";

/** The other states are steps of a deployment. */
const levels = new Map([
  ["ok", "good"],
  ["refused", "critical"],
  ["failed", "critical"],
  ["stuck", "critical"],
  ["no-deployer", "warning"],
  ["unknown", "warning"],
]);

/** @type {import("./parts.js").View} */
export async function showProjects(query) {
  const projects = (await ask("projects")).projects ?? [];
  const heading = h("h1", {}, "Projects");
  if (projects.length === 0) {
    return { title: "Projects", content: [heading, note(prose("There are no projects. A `Project` document deploys a compose file."))] };
  }

  const words = (query.search ?? "").toLowerCase().split(/\s+/);
  const matches = (/** @type {string[]} */ ...texts) => words.every((word) => texts.join(" ").toLowerCase().includes(word));
  const offset = Number(query.offset) || 0;

  // Projects with an error come first, so that they are on the first page.
  const works = (/** @type {ApiProject} */ p) => Number(!p.hosts?.some((host) => host.error));
  const rows = [...projects]
    .sort((a, b) => works(a) - works(b))
    .flatMap((p) => (p.hosts ?? []).map((host) => ({ ...host, project: p.name })))
    .filter((r) => matches(r.project, r.node, r.state, ...Object.values(r.images ?? {})));

  const content = [
    heading,
    filters("projects", field("search", "Project, node, state or image", query.search, { type: "search" })),
    rows.length > 0 ? hostTable(rows.slice(offset, offset + pageSize)) : note("No project was found."),
    pager("projects", query, rows.length),
    projects.filter((p) => !p.hosts?.length).map((p) => note(`${p.name} selects no node.`)),
    projects.map((p) => p.dataLeftOn && note(`${p.name} has left its data on ${p.dataLeftOn.join(", ")}.`)),
  ];
  return { title: "Projects", content };
}

/**
 * @param {(ApiProjectHost & {project: string})[]} rows
 * @returns {HTMLElement}
 */
function hostTable(rows) {
  const images = (/** @type {ApiProjectHost} */ r) =>
    Object.entries(r.images ?? {}).map(([service, image]) => h("div", { title: image }, `${service}: `, code(shortImage(image))));

  return table(rows, (r) => `${r.project} ${r.node}`, [
    { title: "Project", cell: (r) => h("b", {}, unbroken(r.project)) },
    { title: "Node", cell: (r) => nodeLink(r.node) },
    { title: "State", cell: (r) => badge(levels.get(r.state) ?? "pending", r.state) },
    { title: "Commit", cell: (r) => r.commit && code(r.commit.slice(0, 7)) },
    { title: "Images", cell: (r) => r.images && h("div", {}, images(r)) },
    { title: "Details", cell: details },
  ]);
}

/**
 * shortImage abbreviates the digest in the name of an image.
 * @param {string} image
 * @returns {string}
 */
function shortImage(image) {
  return image.replace(/(sha256:[0-9a-f]{12})[0-9a-f]+$/, "$1…");
}

/**
 * @param {ApiProjectHost} host
 * @returns {import("./dom.js").Child}
 */
function details(host) {
  const lines = [
    host.error,
    host.remedy && `Remedy: ${host.remedy}`,
    host.waitsFor && `waits for ${host.waitsFor}`,
    ...(host.warnings ?? []).flatMap((w) => [`Warning: ${w.what}`, w.remedy && `Remedy: ${w.remedy}`]),
    host.kept && `keeps files that were changed on the host: ${host.kept.join(", ")}`,
    !host.selected && "the documents no longer select this node",
    host.drained && "the node is drained",
  ].flatMap((line) => (line ? [h("div", {}, prose(line))] : []));

  return lines.length > 0 && h("div", {}, lines);
}

// The compose projects, with their state on each host.

import { ask } from "./daemon.js";
import { h } from "./dom.js";
import { clock } from "./format.js";
import { badge, code, field, filters, labelled, nodeLink, note, pager, pageSize, prose, siteLink, table, unbroken } from "./parts.js";

/** @typedef {import("./dom.js").Child} Child */

/**
 * Row is a project on one node. That of a node which has only a copy of the data has the state of the copy.
 * @typedef {ApiProjectHost & {project: string, level: string, urls: string[], copy?: ApiProjectCopy, isOnlyCopy?: boolean}} Row
 */

const maxURLs = 5;

/** @type {import("./parts.js").View} */
export async function showProjects(query) {
  const list = await ask("projects");
  const projects = list.projects ?? [];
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
    .flatMap((p) => rowsOf(p, list))
    .filter((r) => matches(r.project, r.node, r.state, ...r.urls, ...(r.ports ?? []), ...Object.values(r.images ?? {})));

  const content = [
    heading,
    filters("projects", field("search", "Project, node, state, URL, port or image", query.search, { type: "search" })),
    rows.length > 0 ? hostTable(rows.slice(offset, offset + pageSize)) : note("No project was found."),
    pager("projects", query, rows.length),
    projects.filter((p) => !p.hosts?.length).map((p) => note(`${p.name} selects no node.`)),
    projects.map((p) => p.dataLeftOn && note(`${p.name} has left its data on ${p.dataLeftOn.join(", ")}.`)),
  ];
  return { title: "Projects", content };
}

/**
 * @param {ApiProject} project
 * @param {ApiProjectList} list
 * @returns {Row[]}
 */
function rowsOf(project, list) {
  const hosts = project.hosts ?? [];
  const copies = project.copies ?? [];

  return [
    ...hosts.map((host) => ({
      ...host,
      project: project.name,
      level: list.levels?.[host.state] ?? "pending",
      urls: list.urls?.[project.name] ?? [],
      copy: copies.find((c) => c.node === host.node),
    })),
    ...copies
      .filter((c) => !hosts.some((host) => host.node === c.node))
      .map((copy) => {
        const { node, state } = copy;
        return { node, state, selected: false, project: project.name, level: "pending", urls: [], copy, isOnlyCopy: true };
      }),
  ];
}

/**
 * @param {Row[]} rows
 * @returns {HTMLElement}
 */
function hostTable(rows) {
  const image = (/** @type {[string, string]} */ [service, name]) =>
    h("div", { title: name }, `${service}: `, code(unbroken(shortImage(name))));
  const urls = (/** @type {Row} */ r) => [
    r.urls.slice(0, maxURLs).map((url) => h("div", {}, siteLink(url))),
    r.urls.length > maxURLs && `and ${r.urls.length - maxURLs} more`,
  ];

  /** @type {import("./parts.js").Column<Row>[]} */
  const columns = [
    { title: "Project", cell: (r) => h("b", {}, unbroken(r.project)) },
    { title: "Node", cell: (r) => nodeLink(r.node) },
    { title: "State", cell: (r) => badge(r.level, r.state) },
    { title: "URLs and ports", cell: (r) => [urls(r), r.ports?.map((port) => h("div", {}, code(port)))] },
    { title: "Deployed", cell: (r) => r.deployed && h("time", { datetime: r.deployed }, clock(r.deployed)) },
    { title: "Commit", cell: (r) => r.commit && code(r.commit.slice(0, 7)) },
    { title: "Images", cell: (r) => Object.entries(r.images ?? {}).map(image) },
  ];
  return table(rows, (r) => `${r.project} ${r.node}`, columns, details);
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
 * @param {Row} row
 * @returns {Child[]}
 */
function details(row) {
  const copy = row.copy?.what === row.error ? undefined : row.copy; // a selected host has the text of its copy as its error

  return [
    row.error && prose(row.error),
    labelled("Remedy", row.remedy),
    copy && prose(copy.what),
    labelled("Remedy", copy?.remedy),
    row.waitsFor && prose(`waits for ${row.waitsFor}`),
    ...(row.warnings ?? []).flatMap((w) => [labelled("Warning", w.what), labelled("Remedy", w.remedy)]),
    row.kept && `keeps files that were changed on the host: ${row.kept.join(", ")}`,
    !row.selected && !row.isOnlyCopy && "the documents no longer select this node",
    row.drained && "the node is drained",
  ];
}

// The first screen, and the view of one node.

import { ask, Refusal } from "./daemon.js";
import { h } from "./dom.js";
import { clock, count, plural } from "./format.js";
import { address, badge, code, facts, link, mark, nodeLink, nodeList, note, pager, pageSize, prose, section, unbroken } from "./parts.js";
import { podTable } from "./pods.js";
import { ring } from "./ring.js";
import { projectState, recentSites, siteSection } from "./sites.js";

/** @typedef {import("./dom.js").Child} Child */

/** A cluster with more nodes gets small cards. */
const maxLargeCards = 12;
const maxOpenProblems = 4;
const maxNamedProjects = 5;

/** @type {import("./parts.js").View} */
export async function showOverview(_, overview) {
  const problems = overview.problems ?? [];
  const answer = await recentSites(overview);
  const sites = answer instanceof Error ? undefined : answer;

  const content = [
    verdict(overview, sites),
    siteSection(answer),
    h(
      "div",
      { class: "columns", "data-key": "columns" },
      h(
        "div",
        {},
        section("Revisions", link("history", {}, "History"), revisions(overview)),
        section("Problems", null, problems.length > 0 ? problemList(problems, overview) : note("No node reports a problem.")),
      ),
      section("Overlay", null, ring(overview), brokenPaths(overview.paths ?? [])),
      section("Nodes", link("pods", {}, "All pods"), cards(overview, sites?.troubled ?? [])),
    ),
  ];
  return { title: "Overview", content };
}

/**
 * @param {ApiOverview} overview
 * @param {ApiSites | undefined} sites
 * @returns {HTMLElement}
 */
function verdict(overview, sites) {
  const { level, title, causes } = overview.verdict;
  const nodes = (overview.nodes ?? []).filter((n) => n.state !== "external" && n.state !== "awaited");
  const sum = (/** @type {"pods" | "podsReady"} */ key) => nodes.reduce((total, n) => total + n[key], 0);

  const names = overview.unavailableNames ?? [];
  const more = overview.unavailable - names.length;
  const unavailable = [
    names.map((name, i) => [i > 0 && ", ", link("service", { name }, unbroken(name))]),
    more > 0 && [" and ", link("services", {}, `${count(more)} more`)],
  ];

  return h(
    "section",
    { class: "verdict " + level, "data-key": "verdict" },
    h(
      "div",
      { role: "status" },
      h("h1", {}, mark(level), title),
      causes && h("ul", {}, causes.map((cause) => h("li", {}, cause))),
      names.length > 0 && note(["Without a ready endpoint: ", unavailable]),
      sites?.troubled && note(["Projects: ", sites.troubled.slice(0, maxNamedProjects).map((p, i) => [i > 0 && ", ", projectState(p)])]),
    ),
    h(
      "div",
      { class: "figures" },
      figure(nodes.filter((n) => n.state === "alive").length, nodes.length, "nodes alive"),
      podFigure(sum("podsReady"), sum("pods"), overview.unavailable > 0 || !!sites?.troubled),
      figure(overview.services - overview.unavailable, overview.services, link("services", {}, "services ready")),
      !!sites?.projects && figure(sites.projectsOK, sites.projects, link("projects", {}, "projects ok")),
    ),
  );
}

/**
 * @param {number} part
 * @param {number} all
 * @param {Child} label
 * @returns {HTMLElement}
 */
function figure(part, all, label) {
  return h("p", { class: part < all && "lacking" }, h("span", {}, h("strong", {}, count(part)), " of " + count(all)), " ", label);
}

/**
 * podFigure never says "4 of 4". A container that has crashed or restarts is no pod, so nobody knows how many there should be.
 * @param {number} ready
 * @param {number} all
 * @param {boolean} mayLackSome says that a project or a Service is down
 * @returns {HTMLElement}
 */
function podFigure(ready, all, mayLackSome) {
  const label = [link("pods", {}, all === 1 ? "pod ready" : "pods ready"), mayLackSome && h("small", {}, "crashed ones not counted")];
  if (ready < all) {
    return figure(ready, all, label);
  }
  return h("p", { class: mayLackSome && "lacking" }, h("span", {}, h("strong", {}, count(ready))), " ", label);
}

/**
 * @param {ApiOverview} overview
 * @returns {HTMLElement}
 */
function revisions(overview) {
  if (!overview.revisions) {
    return note("No revision has reached this node yet.");
  }

  const row = (/** @type {ApiRevision} */ r) =>
    h(
      "li",
      { "data-key": r.revision + r.state },
      h("div", {}, code(r.revision), " ", h("bdi", { class: "subject" }, r.subject)),
      h("div", {}, badge(r.level, r.state), " on ", nodeList(r.nodes ?? [], overview.nodes?.length ?? 0)),
    );
  return h("ul", { class: "rows revisions" }, overview.revisions.map(row));
}

/**
 * @param {ApiProblem[]} problems
 * @param {ApiOverview} overview
 * @returns {Child}
 */
function problemList(problems, overview) {
  const row = (/** @type {ApiProblem} */ p) =>
    h(
      "li",
      { "data-key": p.what + p.nodes },
      h("p", {}, mark(p.level), prose(p.what)),
      p.remedy && h("p", { class: "remedy" }, h("b", {}, "Remedy: "), prose(p.remedy)),
      h("div", { class: "note" }, p.code, p.nodes && [", on ", nodeList(p.nodes, overview.nodes?.length ?? 0)]),
    );
  const list = (/** @type {ApiProblem[]} */ part) => h("ul", { class: "rows problems" }, part.map(row));

  const rest = problems.slice(maxOpenProblems);
  const hasMore = overview.nodes?.some((n) => n.name !== overview.node && n.problems > 1);
  return [
    list(problems.slice(0, maxOpenProblems)),
    rest.length > 0 && h("details", {}, h("summary", {}, plural(rest.length, "more problem")), list(rest)),
    hasMore && note(["Other nodes tell only their alerts and their worst problem. ", code("poplin status"), " there lists all."]),
  ];
}

/**
 * @param {ApiPath[]} paths
 * @returns {Child}
 */
function brokenPaths(paths) {
  const shown = 4;
  if (paths.length === 0) {
    return note("No node knows of a broken path.");
  }

  const pairs = paths.slice(0, shown).map((p) => note(["Broken between ", nodeLink(p.from), " and ", nodeLink(p.to)]));
  return [pairs, paths.length > shown && note(`and ${count(paths.length - shown)} more`)];
}

/**
 * cards shows each node with its subnets and pods. In a large cluster, those with trouble come first.
 * @param {ApiOverview} overview
 * @param {ApiProjectSummary[]} troubled
 * @returns {HTMLElement}
 */
function cards(overview, troubled) {
  const nodes = [...(overview.nodes ?? [])];
  const isLarge = nodes.length > maxLargeCards;
  const rank = (/** @type {ApiNode} */ n) => (n.state === "failed" ? 0 : n.level === "critical" ? 1 : 2);
  nodes.sort((a, b) => (isLarge ? rank(a) - rank(b) : 0) || a.name.localeCompare(b.name, "en", { numeric: true }));

  const pod = (/** @type {ApiClusterPod} */ p) =>
    h("li", {}, mark(p.ready ? "good" : "warning"), unbroken(`${p.namespace}/${p.name}`), code(p.addresses?.[0]));

  const detail = (/** @type {string | undefined} */ text, /** @type {number} */ i) => [i > 0 && " · ", unbroken(text)];

  const pods = (/** @type {ApiNode} */ n) => `${n.podsReady < n.pods ? count(n.podsReady) + " of " : ""}${plural(n.pods, "pod")} ready`;
  const project = (/** @type {ApiProjectSummary} */ p) => h("div", { class: "note" }, unbroken(p.name), " ", badge(p.level, p.state));

  const card = (/** @type {ApiNode} */ n) =>
    h(
      "a",
      { class: "card " + n.level, href: address("node", { name: n.name }), "data-key": n.name },
      h("h3", {}, mark(n.level), n.name, n.name === overview.node && h("small", {}, "this node")),
      (n.subnets ?? []).map((subnet) => h("div", {}, code(subnet))),
      !isLarge && h("div", { class: "note" }, [n.address, n.revision].filter(Boolean).map(detail)),
      !isLarge && n.version && h("div", { class: "note" }, unbroken(n.version)),
      n.path && h("div", { class: "note" }, "path: " + pathText(n)),
      n.state === "alive" ? h("div", { class: "note" }, pods(n)) : stateBadge(n),
      n.state === "alive" && troubled.filter((p) => p.nodes?.includes(n.name)).map(project),
      n.namedPods && h("ul", {}, n.namedPods.map(pod)),
    );
  return h("div", { class: isLarge ? "cards small" : "cards" }, nodes.map(card));
}

/**
 * @param {ApiNode} node
 * @returns {string}
 */
function pathText(node) {
  return node.path + (node.roundTrip > 0 ? `, ${Math.ceil(node.roundTrip * 1000)} ms` : "");
}

/**
 * @param {ApiNode} node
 * @returns {HTMLElement}
 */
function stateBadge(node) {
  const texts = new Map([
    ["stopped", "daemon is away"],
    ["failed", "does not answer"],
    ["unknown", "not heard of yet"],
    ["awaited", "has not joined yet"],
    ["external", "does not run Poplin"],
  ]);
  return badge(node.state === "alive" ? "good" : node.level, texts.get(node.state) ?? node.state);
}

/** @type {import("./parts.js").View} */
export async function showNode(query, overview) {
  const node = overview.nodes?.find((n) => n.name === query.name);
  if (!node) {
    throw new Refusal(`there is no node ${query.name ?? ""}`);
  }

  const pods = await ask("pods", { node: node.name, offset: query.offset, limit: pageSize });
  const problems = (overview.problems ?? []).filter((p) => p.nodes?.includes(node.name));
  const broken = (overview.paths ?? []).flatMap((p) => (p.from === node.name ? [p.to] : p.to === node.name ? [p.from] : []));

  const content = [
    h("h1", {}, mark(node.level), node.name),
    facts({
      State: [stateBadge(node), node.state === "failed" && node.seen && " since " + clock(node.seen)],
      Address: node.address && code(node.address),
      Subnets: (node.subnets ?? []).map((subnet) => [code(subnet), " "]),
      Overlay: node.backend && node.backend + (node.mtu > 0 ? `, MTU ${node.mtu}` : ""),
      Path: node.path && `${pathText(node)} (from ${overview.node})`,
      "Broken paths to": nodeList(broken, 0),
      Revision: node.revision && code(node.revision),
      Version: unbroken(node.version),
    }),
    problems.length > 0 && section("Problems", null, problemList(problems, overview)),
    section("Pods", null, podTable(pods), pager("node", query, pods.total)),
  ];
  return { title: node.name, content };
}

// The sites on the first screen, and the state of the projects.

import { ask, Away, Refusal, reportLifetime } from "./daemon.js";
import { h } from "./dom.js";
import { count } from "./format.js";
import { badge, link, mark, note, prose, section, siteLink, table, unbroken } from "./parts.js";

/** @typedef {import("./dom.js").Child} Child */

/** patience is for how many milliseconds the first screen waits for the sites. A silent node delays them for seconds. */
const patience = 250;

/** siteStates has the word for each level of a site or a route. */
export const siteStates = new Map([["good", "works"], ["pending", "unknown"], ["warning", "at risk"], ["critical", "fails"]]);

/** @type {ApiSites | Error | undefined} */
let last;
let expires = 0;
let lastVerdict = "";
let isAsking = false;

/**
 * recentSites returns the last answer, or the reason why there is none. It asks again if that is old or the verdict has changed.
 * @param {ApiOverview} overview
 * @returns {Promise<ApiSites | Error | undefined>}
 */
export async function recentSites(overview) {
  const verdict = JSON.stringify(overview.verdict);
  if (isAsking || (performance.now() < expires && verdict === lastVerdict)) {
    return last;
  }

  // An answer from before the user left the view must not pass for a current one.
  if (performance.now() > expires + reportLifetime(0)) {
    last = undefined;
  }

  lastVerdict = verdict;
  await Promise.race([askForSites(overview.nodes?.length ?? 1), new Promise((resolve) => setTimeout(resolve, patience))]);
  return last;
}

/** @param {number} nodes */
async function askForSites(nodes) {
  isAsking = true;
  try {
    last = await ask("sites");
  } catch (error) {
    if (!(error instanceof Away || error instanceof Refusal)) {
      throw error;
    }
    last = error;
  } finally {
    isAsking = false;
    expires = performance.now() + reportLifetime(nodes);
  }
}

/**
 * @param {ApiSites | Error | undefined} report
 * @returns {Child}
 */
export function siteSection(report) {
  if (report instanceof Error) {
    return note(`The sites and projects are not known: ${report.message}`);
  }

  const incomplete = (report?.incomplete ?? []).map(note);
  if (!report?.sites) {
    return incomplete;
  }

  const more = report.total - report.sites.length;
  const unknown = report.unknown > 0 ? `, ${count(report.unknown)} unknown` : "";
  return section(
    "Sites",
    [note(`${count(report.working)} of ${count(report.total)} working${unknown}`), link("routes", {}, "All routes")],
    table(report.sites, (s) => s.host, [
      { title: "URL", cell: (s) => h("b", { class: "marked" }, mark(s.level), siteLink(s.url)) },
      { title: "State", cell: siteState },
      { title: "Project", cell: (s) => (s.projects ?? []).map((p) => h("div", {}, projectState(p))) },
    ]),
    more > 0 && note(["and ", link("routes", {}, `${count(more)} more`)]),
    incomplete,
  );
}

/**
 * @param {ApiSite} site
 * @returns {Child}
 */
function siteState(site) {
  const maxLength = 140;
  const reason = site.reason.length > maxLength ? site.reason.slice(0, maxLength).replace(/\s+\S*$/, "") + " …" : site.reason;

  return [link("routes", { search: site.host }, badge(site.level, siteStates.get(site.level))), " ", prose(reason)];
}

/**
 * @param {ApiProjectSummary} project
 * @returns {Child}
 */
export function projectState(project) {
  return [link("projects", { search: project.name }, unbroken(project.name)), " ", badge(project.level, project.state)];
}

// The last revisions of this node, and what each has changed.

import { ask } from "./daemon.js";
import { h } from "./dom.js";
import { clock, count } from "./format.js";
import { badge, code, link, local, note, prose } from "./parts.js";

const levels = new Map([["applied", "good"], ["confirmed", "good"], ["probation", "pending"], ["withdrawn", "pending"]]);

/** @type {import("./parts.js").View} */
export async function showHistory() {
  const history = await ask("history");
  const entries = (history.revisions ?? []).map((e) => entry(e, history.subjects?.[e.revision]));

  const content = [
    h("div", { class: "heading" }, h("h1", {}, "History"), local(history.node)),
    note(entries.length > 0 ? "The last revisions, the newest first. To undo one, revert its commit." : "No revision has arrived yet."),
    entries.length > 0 && h("ol", { class: "rows history" }, entries),
  ];
  return { title: "History", content };
}

/**
 * @param {ApiHistoryEntry} e
 * @param {string | undefined} subject
 * @returns {HTMLElement}
 */
function entry(e, subject) {
  const outcome = e.outcome === "probation" ? "on probation" : e.outcome.replace("-", " ");

  return h(
    "li",
    { "data-key": e.time + e.revision },
    h(
      "p",
      {},
      h("time", { datetime: e.time }, clock(e.time)),
      [" ", code(e.revision), " ", badge(levels.get(e.outcome) ?? "critical", outcome), " "],
      h("bdi", { class: "subject" }, subject),
    ),
    e.reason && h("p", {}, prose(e.reason)),
    e.changes && h("ul", {}, e.changes.map(change)),
  );
}

/**
 * @param {ApiHistoryChange} c
 * @returns {HTMLElement}
 */
function change(c) {
  const names = c.names ?? [];
  const isLinked = c.kind === "Service" && c.action !== "removed";

  return h(
    "li",
    {},
    h("span", { class: "action " + c.action }, c.action),
    h("b", {}, ` ${c.kind} `),
    names.map((name, i) => [i > 0 && ", ", isLinked ? link("service", { name }, name) : name]),
    c.count > names.length && ` and ${count(c.count - names.length)} more`,
  );
}

// The parts that several views use.

import { encode } from "./daemon.js";
import { h } from "./dom.js";
import { count } from "./format.js";

/** @typedef {import("./dom.js").Child} Child */
/** @typedef {import("./daemon.js").Query} Query */

/** @typedef {{title: string, content: Child}} Screen */
/** @typedef {(query: Record<string, string>, overview: ApiOverview) => Promise<Screen>} View */

/** pageSize is the number of rows of a list that are shown at once. */
export const pageSize = 50;

/**
 * address returns the link to a view.
 * @param {string} view
 * @param {Query} query
 * @returns {string}
 */
export function address(view, query = {}) {
  return "#/" + view + encode(query);
}

/**
 * @param {string} view
 * @param {Query} query
 * @param {Child} text
 * @returns {HTMLElement}
 */
export function link(view, query, text) {
  return h("a", { href: address(view, query) }, text);
}

/**
 * @param {string | undefined} name
 * @returns {Child}
 */
export function nodeLink(name) {
  return name && h("a", { class: "node", href: address("node", { name }) }, name);
}

/**
 * unbroken shows a name or a version, which moves to the next line as a whole. One that is wider than
 * its box breaks after a slash if that is enough, and otherwise after other punctuation.
 * @param {string | undefined} name
 * @returns {Child}
 */
export function unbroken(name) {
  const words = (/** @type {string} */ part) => part.split(/(?<=[-_+@:=]|\.(?!\d))(?!\/)/).map((word, i) => [i > 0 && h("wbr", {}), word]);
  return name && h("span", { class: "name" }, name.split(/(?<=[^:/]\/)/).map((part) => h("span", {}, words(part))));
}

/**
 * @param {string} name NAMESPACE/NAME
 * @returns {HTMLElement}
 */
export function podLink(name) {
  const [namespace, search] = name.split("/");
  return link("pods", { namespace, search }, unbroken(name));
}

/**
 * siteLink links to a site. A URL with a wildcard stays text.
 * @param {string} url
 * @returns {Child}
 */
export function siteLink(url) {
  const isAddress = /^https?:\/\/[^*]+$/.test(url);
  return isAddress ? h("a", { href: url, target: "_blank", rel: "noreferrer" }, unbroken(url)) : unbroken(url);
}

/**
 * nodeList names the first nodes of a list, and counts the others.
 * @param {string[]} names
 * @param {number} total the nodes of the cluster
 * @returns {Child}
 */
export function nodeList(names, total) {
  const shown = 4;
  const links = (/** @type {string[]} */ part) => part.map((name, i) => [i > 0 && ", ", nodeLink(name)]);

  if (names.length <= shown) {
    return links(names);
  }
  if (names.length === total) {
    return `all ${total} nodes`;
  }
  return h("details", { class: "inline" }, h("summary", {}, `${names.length} nodes`), links(names));
}

/**
 * mark shows a level by a shape as well as by a colour.
 * @param {string} level good, pending, warning or critical
 * @returns {HTMLElement}
 */
export function mark(level) {
  return h("span", { class: "mark " + level, role: "img", "aria-label": level });
}

/**
 * @param {string} level
 * @param {Child} text
 * @returns {HTMLElement}
 */
export function badge(level, text) {
  return h("span", { class: "badge " + level }, text);
}

/**
 * local marks figures that are not those of the cluster.
 * @param {string} node
 * @returns {HTMLElement}
 */
export function local(node) {
  return h("span", { class: "local" }, `${node} only`);
}

/**
 * @param {Child} text
 * @returns {HTMLElement}
 */
export function code(text) {
  return h("code", {}, text);
}

/**
 * @param {Child} text
 * @returns {HTMLElement}
 */
export function note(text) {
  return h("p", { class: "note" }, text);
}

/**
 * @param {Error} error
 * @returns {HTMLElement}
 */
export function failure(error) {
  return h("p", { class: "failure", role: "alert" }, prose(error.message));
}

/**
 * prose shows the commands of a message, which stand between backticks, as code.
 * @param {string} text
 * @returns {Child}
 */
export function prose(text) {
  const parts = text.split("`");
  return parts.length % 2 === 0 ? text : parts.map((part, i) => (i % 2 === 1 ? code(part) : part));
}

/**
 * @param {string} title
 * @param {Child} aside stands beside the title
 * @param {...Child} content
 * @returns {HTMLElement}
 */
export function section(title, aside, ...content) {
  return h("section", { "data-key": title }, h("div", { class: "heading" }, h("h2", {}, title), aside), content);
}

/**
 * facts lists the names and values of an object, without empty values.
 * @param {Record<string, Child>} values
 * @returns {HTMLElement}
 */
export function facts(values) {
  const rows = Object.entries(values).filter(([, value]) => (Array.isArray(value) ? value.length > 0 : value));
  return h("dl", { class: "facts" }, rows.map(([name, value]) => [h("dt", {}, name), h("dd", {}, value)]));
}

/**
 * @template Row
 * @typedef {{title: string, cell: (row: Row) => Child, isNumber?: boolean}} Column
 */

/** maxShortCell is the length of the longest text that stays on one line. A longer one wraps, in a column of a minimum width. */
const maxShortCell = 20;

/**
 * table leaves out columns that are empty. On a narrow screen each row becomes a block, with the titles beside the cells.
 * @template Row
 * @param {Row[]} rows
 * @param {(row: Row) => string} key identifies a row, so that it keeps the focus when others come and go
 * @param {Column<Row>[]} columns
 * @param {(row: Row) => Child[]} details returns sentences such as errors, which get the whole width below their row
 * @returns {HTMLElement}
 */
export function table(rows, key, columns, details = () => []) {
  const cell = (/** @type {Column<Row>} */ c, /** @type {Row} */ row) => {
    const td = h("td", { "data-title": c.title }, c.cell(row));
    td.className = c.isNumber ? "number" : (td.textContent ?? "").length > maxShortCell ? "long" : "short";
    return td;
  };
  const cells = rows.map((row) => columns.map((c) => cell(c, row)));
  const used = columns.map((_, i) => cells.some((row) => row[i].hasChildNodes()));
  const isUsed = (/** @type {unknown} */ _, /** @type {number} */ i) => used[i];

  const titles = columns.filter(isUsed).map((c) => h("th", { scope: "col", class: c.isNumber && "number" }, c.title));
  const lines = rows.map((row, i) => {
    const sentences = details(row).flatMap((text) => (text ? [h("p", {}, text)] : []));
    const below = h("tr", { class: "details", "data-key": key(row) + " details" }, h("td", { colspan: titles.length }, sentences));
    return [h("tr", { "data-key": key(row) }, cells[i].filter(isUsed)), sentences.length > 0 && below];
  });
  return h("div", { class: "table" }, h("table", {}, h("thead", {}, h("tr", {}, titles)), h("tbody", {}, lines)));
}

/**
 * labelled returns a sentence for the details of a row, or nothing without a text.
 * @param {string} label
 * @param {string | undefined} text
 * @returns {Child}
 */
export function labelled(label, text) {
  return text && [h("b", {}, label + ": "), prose(text)];
}

/**
 * field returns an input of a form, whose value becomes a part of the view's link.
 * @param {string} name
 * @param {string} label
 * @param {string | undefined} value
 * @param {import("./dom.js").Attributes} attributes
 * @returns {HTMLElement}
 */
export function field(name, label, value, attributes = {}) {
  const plain = { autocomplete: "off", autocapitalize: "off", spellcheck: "false" };
  return h("label", {}, label, h("input", { name, value: value ?? "", ...plain, ...attributes }));
}

/**
 * filters returns a form that narrows a list while the user types.
 * @param {string} view
 * @param {...Child} fields
 * @returns {HTMLElement}
 */
export function filters(view, ...fields) {
  return h("form", { class: "fields", "data-key": "filters", "data-view": view, "data-live": true }, fields);
}

/**
 * pager says which rows of a long list are shown, with links to the others.
 * @param {string} view
 * @param {Record<string, string>} query
 * @param {number} total
 * @returns {Child}
 */
export function pager(view, query, total) {
  const offset = Number(query.offset) || 0;
  if (offset === 0 && total <= pageSize) {
    return null;
  }

  const end = Math.min(offset + pageSize, total);
  const step = (/** @type {string} */ text, /** @type {number} */ to) =>
    h("a", { "data-key": text, href: address(view, { ...query, offset: to }) }, text);

  return h(
    "nav",
    { class: "pager", "data-key": "pager", "aria-label": "Pages" },
    h("span", {}, offset < total ? `${count(offset + 1)} to ${count(end)} of ${count(total)}` : `There are only ${count(total)}`),
    offset > 0 && step("Previous", Math.max(0, Math.min(offset, total) - pageSize)),
    end < total && step("Next", end),
  );
}

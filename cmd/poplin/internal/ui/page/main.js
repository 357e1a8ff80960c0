// Shows the view that the address names, and updates it once a second.

import { ask, Away, Refusal } from "./daemon.js";
import { showDenials } from "./denials.js";
import { h, update } from "./dom.js";
import { clock } from "./format.js";
import { showHistory } from "./history.js";
import { showNode, showOverview } from "./overview.js";
import { forgetTrace, showPacket } from "./packet.js";
import { address, code, failure, link, mark, nodeLink } from "./parts.js";
import { showPods } from "./pods.js";
import { showPorts } from "./ports.js";
import { showProjects } from "./projects.js";
import { showRoutes } from "./routes.js";
import { showSearch } from "./search.js";
import { showService, showServices } from "./services.js";

const interval = 1000;

/** @type {Map<string, import("./parts.js").View>} */
const views = new Map([
  ["", showOverview],
  ["node", showNode],
  ["pods", showPods],
  ["services", showServices],
  ["service", showService],
  ["routes", showRoutes],
  ["projects", showProjects],
  ["ports", showPorts],
  ["history", showHistory],
  ["denials", showDenials],
  ["packet", showPacket],
  ["search", showSearch],
]);

/** The entries of the menu that stand for the views without one. */
const parents = new Map([["node", ""], ["service", "services"]]);

const main = /** @type {HTMLElement} */ (document.querySelector("main"));
const source = /** @type {HTMLElement} */ (document.querySelector("#source"));
const away = /** @type {HTMLElement} */ (document.querySelector("#away"));
const search = /** @type {HTMLInputElement} */ (document.querySelector("#search"));

/** The newest refresh. An older one that ends later shows nothing. */
let generation = 0;
let timer = 0;

/** @type {{overview: ApiOverview, time: Date} | undefined} */
let lastAnswer;

/**
 * The address whose content is shown, or null.
 * @type {string | null}
 */
let shownAddress = null;

/** @returns {{name: string, query: Record<string, string>}} */
function currentView() {
  const [name, ...query] = location.hash.replace(/^#\/?/, "").split("?");
  return { name, query: Object.fromEntries(new URLSearchParams(query.join("?"))) };
}

/** refresh asks for the current view and shows it. A hidden tab asks nothing. */
async function refresh() {
  const own = ++generation;
  clearTimeout(timer);

  try {
    const overview = await ask("overview");
    const screen = await render(overview);
    if (own === generation) {
      lastAnswer = { overview, time: new Date() };
      show(screen, overview);
    }
  } catch (error) {
    if (own === generation) {
      showAbsence(/** @type {Error} */ (error));
    }
    if (!(error instanceof Away || error instanceof Refusal)) {
      throw error; // for the console
    }
  } finally {
    if (own === generation) {
      timer = setTimeout(() => document.hidden || refresh(), interval);
    }
  }
}

/**
 * @param {ApiOverview} overview
 * @returns {Promise<import("./parts.js").Screen>}
 */
async function render(overview) {
  const { name, query } = currentView();
  try {
    const view = views.get(name);
    if (!view) {
      throw new Refusal("there is no such view");
    }
    return await view(query, overview);
  } catch (error) {
    if (!(error instanceof Refusal)) {
      throw error;
    }
    return { title: "Not available", content: [h("h1", {}, "Not available"), failure(error), link("", {}, "To the overview")] };
  }
}

/**
 * @param {import("./parts.js").Screen} screen
 * @param {ApiOverview} overview
 */
function show(screen, overview) {
  const { level, title } = overview.verdict;
  document.title = (level === "critical" || level === "warning" ? "⚠ " : "") + `${screen.title} · ${overview.cluster || "Poplin"}`;
  document.body.classList.remove("stale");

  const cluster = h("a", { href: "#/", title }, mark(level), overview.cluster || "no cluster");
  update(source, [cluster, h("span", {}, "seen from ", nodeLink(overview.node))]);
  update(away, []);
  update(main, screen.content);
  shownAddress = location.hash;
}

/**
 * showAbsence keeps the last answer on the screen, but says that it is old.
 * @param {Error} error
 */
function showAbsence(error) {
  const daemon = lastAnswer ? `The daemon on ${lastAnswer.overview.node}` : "The daemon";
  let text = [h("strong", {}, "The page cannot update itself: "), error.message, ". "];
  if (error instanceof Away && error.who === "server") {
    text = [h("strong", {}, "This page has lost its server. "), "Check that ", code("poplin ui"), " still runs. "];
    text.push("If it has started again, open the address that it has printed. ");
  } else if (error instanceof Away) {
    text = [h("strong", {}, `${daemon} is away. `), "Check ", code("systemctl status poplin"), ` there (${error.message}). `];
  }

  if (shownAddress !== location.hash) {
    update(main, []);
    shownAddress = null;
  } else if (lastAnswer) {
    text.push(`What you see is from ${clock(lastAnswer.time)}. `);
  }

  document.title = "⚠ No answer · " + (lastAnswer?.overview.cluster || "Poplin");
  document.body.classList.add("stale");
  update(away, h("p", {}, text, "The page keeps trying.", h("small", {}, error instanceof Away && error.message)));
}

/** markView makes the menu and the search field match the address. */
function markView() {
  const { name, query } = currentView();
  for (const entry of document.querySelectorAll("header nav a")) {
    entry.setAttribute("aria-current", entry.getAttribute("href") === address(parents.get(name) ?? name) ? "page" : "false");
  }

  if (document.activeElement !== search) {
    search.value = name === "search" ? (query.search ?? "") : "";
  }
}

/**
 * submit shows the view that a form describes. Typing in one view leaves one entry in the browser's history.
 * @param {HTMLFormElement} form
 */
function submit(form) {
  const view = form.dataset.view ?? "";
  const query = Object.fromEntries([...new FormData(form)].map(([key, value]) => [key, String(value)]));
  const replaces = "live" in form.dataset && currentView().name === view;

  history[replaces ? "replaceState" : "pushState"](null, "", address(view, query));
  forgetTrace();
  markView();
  refresh();
}

addEventListener("hashchange", async () => {
  forgetTrace();
  markView();
  await refresh();

  main.querySelectorAll("form").forEach((form) => form.reset()); // to the values of the address
  scrollTo(0, 0);
  if (document.activeElement === document.body || main.contains(document.activeElement)) {
    main.focus({ preventScroll: true });
  }
});

addEventListener("submit", (event) => {
  event.preventDefault();
  submit(/** @type {HTMLFormElement} */ (event.target));
});

addEventListener("input", ({ target }) => {
  if (target instanceof HTMLInputElement && target.form && "live" in target.form.dataset) {
    submit(target.form);
  }
});

addEventListener("keydown", (event) => {
  if (event.key === "/" && !event.ctrlKey && !event.metaKey && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    search.select();
  }
});

document.addEventListener("visibilitychange", () => document.hidden || refresh());

markView();
refresh();

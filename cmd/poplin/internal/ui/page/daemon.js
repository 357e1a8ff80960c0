// Asks the routes of `poplin ui`.

/**
 * @typedef {object} Answers
 * @property {ApiOverview} overview
 * @property {ApiPods} pods
 * @property {ApiServices} services
 * @property {ApiServiceExplanation} service
 * @property {ApiHistory} history
 * @property {ApiPolicies} policies
 * @property {ApiRouteList} routes
 * @property {ApiProjectList} projects
 * @property {ApiSites} sites
 * @property {ApiFirewallPorts} ports
 * @property {ApiPacketExplanation} packet
 */

/** @typedef {Record<string, string | number | undefined>} Query */

/** Away says that the daemon, or `poplin ui` itself, does not answer. */
export class Away extends Error {
  /**
   * @param {"daemon" | "server"} who
   * @param {string} message
   */
  constructor(who, message) {
    super(message);
    this.who = who;
  }
}

/** Refusal is an error with which the daemon has answered, such as an unknown name. */
export class Refusal extends Error {}

/**
 * encode returns the query of a URL with its question mark, without empty values.
 * @param {Query} query
 * @returns {string}
 */
export function encode(query) {
  const text = new URLSearchParams(Object.entries(query).flatMap(([key, value]) => (value ? [[key, String(value)]] : []))).toString();
  return text && "?" + text.replaceAll("%2F", "/").replaceAll("%3A", ":");
}

/**
 * ask returns the answer of a route, or throws Away or Refusal.
 * @template {keyof Answers} Route
 * @param {Route} route
 * @param {Query} query
 * @returns {Promise<Answers[Route]>}
 */
export async function ask(route, query = {}) {
  /** @type {{value?: Answers[Route], error?: string, away?: boolean}} */
  let answer;

  // A tunnel that has died closes no connection.
  const patience = new AbortController();
  const timer = setTimeout(() => patience.abort(), route === "packet" ? 40_000 : 8000);
  try {
    const response = await fetch("api/" + route + encode(query), { signal: patience.signal, headers: { "Poplin-Page": "1" } });
    if (!response.ok) {
      throw new Error(await response.text());
    }
    answer = await response.json();
  } catch (error) {
    throw new Away("server", String(error));
  } finally {
    clearTimeout(timer);
  }

  if (answer.value) {
    return answer.value;
  }
  throw answer.away ? new Away("daemon", answer.error ?? "") : new Refusal(answer.error);
}

/**
 * reportLifetime returns for how many milliseconds the page keeps a report for which the daemon asks all nodes.
 * @param {number} nodes
 * @returns {number}
 */
export function reportLifetime(nodes) {
  return Math.max(3000, 100 * nodes);
}

/**
 * recent returns a function that is like ask, but keeps the answer for a while. It is for reports for which the daemon asks all nodes.
 * @template {keyof Answers} Route
 * @param {Route} route
 * @param {(report: Answers[Route]) => number} countNodes
 * @returns {() => Promise<Answers[Route]>}
 */
export function recent(route, countNodes) {
  /** @type {{report: Answers[Route], expires: number} | undefined} */
  let last;

  return async () => {
    if (!last || performance.now() > last.expires) {
      const report = await ask(route);
      last = { report, expires: performance.now() + reportLifetime(countNodes(report)) };
    }
    return last.report;
  };
}

/**
 * orRefusal returns a Refusal in place of throwing it, for a view whose form must stay.
 * @template T
 * @param {Promise<T>} answer
 * @returns {Promise<T | Refusal>}
 */
export async function orRefusal(answer) {
  try {
    return await answer;
  } catch (error) {
    if (error instanceof Refusal) {
      return error;
    }
    throw error;
  }
}

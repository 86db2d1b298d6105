// The view and its settings are in the URL's fragment, so each has a link.
import { takeTokenFromAddress } from "./session.js";
import { Store, useStore } from "./store.js";

function read() {
  takeTokenFromAddress();
  const [path = "", query = ""] = location.hash.slice(1).split("?");
  return { path: path || "/", params: new URLSearchParams(query) };
}

export const route = new Store(read());
addEventListener("hashchange", () => route.set(read()));

/**
 * Returns the decoded parts of a path; a malformed path is one part.
 * @param {string} path
 */
export function segments(path) {
  try {
    return path.split("/").filter(Boolean).map(decodeURIComponent);
  } catch {
    return [path];
  }
}

/** @param {string} path @param {Params} params empty ones are left out */
export function withParams(path, params) {
  const query = String(
    new URLSearchParams(Object.entries(params).flatMap(([name, value]) => (value ? [[name, String(value)]] : []))),
  );
  return query ? `${path}?${query}` : path;
}

/** @param {string[]} parts */
const link = (...parts) => `#/${parts.filter(Boolean).map(encodeURIComponent).join("/")}`;

/** @param {string} system */
export const systemLink = (system, tab = "") => link("systems", system, tab);

/** @param {string} system @param {string} service */
export const serviceLink = (system, service, tab = "") => link("systems", system, "services", service, tab);

/** @param {string} node */
export const nodeLink = (node) => link("nodes", node);

/**
 * A setting of the view. Changing it adds nothing to the browser's history.
 * @param {string} name
 * @returns {[string, (value: string) => void]}
 */
export function useParam(name) {
  /** @param {string} value */
  function set(value) {
    const { path, params } = route.value;
    history.replaceState(null, "", `#${withParams(path, { ...Object.fromEntries(params), [name]: value })}`);
    route.set(read());
  }
  return [useStore(route).params.get(name) ?? "", set];
}

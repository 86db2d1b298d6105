import { useLayoutEffect, useState } from "./html.js";

/**
 * A value that several components share.
 * @template T
 */
export class Store {
  /** @type {Set<() => void>} */
  #listeners = new Set();

  /** @param {T} value */
  constructor(value) {
    this.value = value;
  }

  /** @param {T} value */
  set(value) {
    if (value === this.value) return;
    this.value = value;
    for (const listener of [...this.#listeners]) listener();
  }

  /**
   * Returns the function that unsubscribes.
   * @param {() => void} listener
   */
  subscribe(listener) {
    this.#listeners.add(listener);
    return () => void this.#listeners.delete(listener);
  }
}

/**
 * Returns the value, and renders the component again when it changes.
 * @template T
 * @param {Store<T>} store
 */
export function useStore(store) {
  const [, setSeen] = useState(store.value);
  useLayoutEffect(() => {
    setSeen(store.value);
    return store.subscribe(() => setSeen(store.value));
  }, [store]);
  return store.value;
}

/**
 * A store that outlives the page, and that all tabs share.
 * @param {string} name
 */
export function persistent(name) {
  const key = `isonomia.${name}`;
  const store = new Store("");
  try {
    store.set(localStorage.getItem(key) ?? "");
  } catch {
    return store; // the browser forbids storage
  }
  store.subscribe(() => (store.value ? localStorage.setItem(key, store.value) : localStorage.removeItem(key)));
  addEventListener("storage", () => store.set(localStorage.getItem(key) ?? ""));
  return store;
}

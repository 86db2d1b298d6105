// Answers that keep themselves current. Components that ask the same share one request.
import { Failure, get } from "./api.js";
import { useLayoutEffect, useMemo, useState } from "./html.js";
import { revision } from "./live.js";
import { sleep, whileVisible } from "./loop.js";
import { withParams } from "./router.js";
import { token } from "./session.js";
import { Store, useStore } from "./store.js";

const MAX_CACHED = 40;
const RETRY_MS = 2000;
const MAX_PAUSE_MS = 400;
const LONG_REPORT_MS = 300_000; // a day or a week is costly to sum up, and its steps are at least as long

/** Measurements change without an announcement, so they are polled, at these intervals in milliseconds. */
const POLLED = new Map([
  ["/v1/usage", 5000],
  ["/v1/status", 5000],
  ["/v1/ingress/log", 5000],
  ["/v1/usage/report", 15_000],
  ["/v1/entrance", 60_000],
]);

class Query {
  /** @type {Store<Result<unknown>>} */
  result = new Store({});
  users = 0;
  #stop = () => {};

  /** @param {GetRoute} route @param {Params} params */
  constructor(route, params) {
    this.route = route;
    this.params = params;
  }

  /** Returns the function that ends this use. */
  use() {
    if (this.users++ === 0) this.#stop = whileVisible((signal) => this.#refresh(signal));
    return () => {
      if (--this.users === 0) this.#stop();
    };
  }

  /** @param {AbortSignal} signal */
  async #refresh(signal) {
    const interval = this.params.last && this.params.last !== "1h" ? LONG_REPORT_MS : POLLED.get(this.route);
    while (!signal.aborted) {
      const [seen, began] = [revision.value, performance.now()];
      const result = await settle(get(this.route, this.params));
      if (signal.aborted) return;
      this.result.set({ data: this.result.value.data, ...result });
      if (result.error?.code === "denied") return; // asking again gives no right, and each refusal is audited
      // The pause gives a busy node time for other work.
      await sleep(result.error ? RETRY_MS : (interval ?? Math.min(performance.now() - began, MAX_PAUSE_MS)));
      if (!result.error && !interval && seen === revision.value) await nextRevision();
    }
  }
}

const nextRevision = () =>
  new Promise((resolve) => {
    const unsubscribe = revision.subscribe(() => resolve(unsubscribe()));
  });

/**
 * @template T
 * @param {Promise<T>} promise
 * @returns {Promise<Result<T>>}
 */
export const settle = (promise) =>
  promise.then(
    (data) => ({ data }),
    (error) => ({ error: Failure.from(error) }),
  );

/** @type {Map<string, Query>} */
const cache = new Map();
token.subscribe(() => cache.clear());

/** @param {GetRoute} route @param {Params} params */
function cached(route, params) {
  for (const [url, { users }] of cache) if (cache.size >= MAX_CACHED && users === 0) cache.delete(url);
  const url = withParams(route, params);
  const query = cache.get(url) ?? new Query(route, params);
  cache.set(url, query);
  return query;
}

/**
 * @template {GetRoute} R
 * @param {R} route @param {Params} params
 */
export function useQuery(route, params = {}) {
  const query = useMemo(() => cached(route, params), [withParams(route, params)]);
  useLayoutEffect(() => query.use(), [query]);
  return /** @type {Result<Answer<R, "get">>} */ (useStore(query.result));
}

/**
 * Asks once for each key. It never returns the answer for another key.
 * @template T
 * @param {() => Promise<T>} ask @param {string} key
 * @returns {Result<T>}
 */
export function useAnswer(ask, key) {
  const [answer, setAnswer] = useState({ key, result: {} });
  useLayoutEffect(() => {
    let wanted = true;
    settle(ask()).then((result) => wanted && setAnswer({ key, result }));
    return () => void (wanted = false);
  }, [key]);
  return answer.key === key ? answer.result : {};
}

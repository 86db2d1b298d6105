// Requests to the public API. tsc checks routes, bodies and answers against its OpenAPI description.
import { decode } from "./decode.js";
import { withParams } from "./router.js";
import { signOut, token } from "./session.js";

const QUERY_TIMEOUT_MS = 20_000;
const UNAUTHORIZED = 401;
const FIRST_SERVER_ERROR = 500;

export class Failure extends Error {
  /** @param {Api["Error"]} body */
  constructor(body) {
    super([body.message, ...(body.diagnostics ?? [])].join("\n"));
    this.code = body.code;
    this.hint = body.hint;
  }

  /** @param {unknown} error */
  static from(error) {
    return error instanceof Failure ? error : new Failure({ code: "unreachable", message: "The server does not answer." });
  }
}

/** @param {string} url @param {RequestInit} init */
async function send(url, init, bearer = token.value) {
  const headers = { Authorization: `Bearer ${bearer}`, ...(init.body ? { "Content-Type": "application/json" } : {}) };
  const response = await fetch(`.${url}`, { ...init, headers, cache: "no-store" });
  if (response.ok) return response;
  const code = response.status >= FIRST_SERVER_ERROR ? "unreachable" : "failed"; // a node would have sent JSON, so this is a proxy
  const body = await response.json().catch(() => ({ code, message: `The server answered with status ${response.status}.` }));
  if (response.status === UNAUTHORIZED && bearer === token.value) signOut(body.message);
  throw new Failure(body);
}

/**
 * @template {GetRoute} R
 * @param {R} route @param {Params} params
 * @returns {Promise<Answer<R, "get">>}
 */
export async function get(route, params = {}, bearer = token.value) {
  const response = await send(withParams(route, params), { signal: AbortSignal.timeout(QUERY_TIMEOUT_MS) }, bearer);
  return decode(await response.text());
}

/**
 * @template {PostRoute} R
 * @param {R} route @param {RequestBody<R>} body
 * @returns {Promise<Answer<R, "post">>}
 */
export async function post(route, body) {
  const response = await send(route, { method: "POST", body: JSON.stringify(body) });
  return decode(await response.text());
}

/**
 * Opens a stream. Lines that arrive together come as one batch.
 * @template {GetRoute} R
 * @param {R} route @param {Params} params @param {AbortSignal} signal
 * @returns {Promise<{unanswered: string, batches: AsyncIterable<Answer<R, "get">[]>}>}
 */
export async function stream(route, params, signal) {
  const response = await send(withParams(route, params), { signal });
  return { unanswered: response.headers.get("Isonomia-Unanswered") ?? "", batches: batches(response) };
}

/**
 * Performs requests as a sequence, which the agent completes even if the tab is closed or the phone is locked.
 * @template {PostRoute & Api["Step"]["route"]} R
 * @param {R} route @param {RequestBody<R>[]} bodies
 * @returns {Promise<Answer<R, "post">[]>}
 */
export async function performAll(route, bodies) {
  const steps = bodies.map((body) => ({ route, body }));
  const response = await send("/v1/sequence", { method: "POST", body: JSON.stringify({ steps }) });
  /** @type {Api["StepResult"][]} */
  const results = (await response.text()).split("\n").filter(Boolean).map(decode);
  const failure = results.at(-1)?.failure;
  if (failure) throw new Failure(failure);
  if (results.length < steps.length) throw Failure.from(undefined); // the connection ended early
  return results.map(({ answer }) => /** @type {Answer<R, "post">} */ (answer));
}

/**
 * @template {PostRoute & Api["Step"]["route"]} R
 * @param {R} route @param {RequestBody<R>} body
 */
export const perform = async (route, body) => /** @type {Answer<R, "post">} */ ((await performAll(route, [body]))[0]);

/** @param {Response} response */
async function* batches(response) {
  const reader = response.body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  while (reader) {
    const { done, value } = await reader.read();
    if (done) return;
    const lines = (rest + value).split("\n");
    rest = lines.pop() ?? "";
    const batch = lines.filter(Boolean).map(decode);
    if (batch.at(-1)?.error) throw new Failure(batch.at(-1).error);
    yield batch;
  }
}

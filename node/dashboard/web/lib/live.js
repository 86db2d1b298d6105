// The tab's stream of changes. It says when to ask again, and whether the answers are current.
import { Failure, stream } from "./api.js";
import { sleep, whileVisible } from "./loop.js";
import { signOut } from "./session.js";
import { withStreamSlot } from "./slots.js";
import { Store } from "./store.js";

const SILENCE_MS = 12_000; // the server sends a line every 5 s
const RETRY_MS = 1000;

/** Grows whenever queries may have other answers. */
export const revision = new Store(0);

/** @typedef {"connecting" | "live" | "stale" | "offline"} State */

/** @type {Store<{state: State, asOf?: string}>} */
export const connection = new Store({ state: "connecting" });

/** The server's time, so that ages are right on a machine whose clock is not. */
export const now = new Store(Date.now());
export const minute = new Store(0);
now.subscribe(() => minute.set(Math.floor(now.value / 60_000)));
let clockOffset = 0;
setInterval(() => now.set(Date.now() + clockOffset), 1000);

/** @type {string | undefined} */
let asOf;

/** @param {State} state */
function enter(state) {
  if (state !== connection.value.state) connection.set({ state, asOf });
}

/** @param {Api["ChangeEvent"]} event */
function receive(event) {
  clockOffset = Date.parse(event.at) - Date.now();
  now.set(Date.parse(event.at));
  asOf = event.stale ? event.as_of : event.at;
  enter(event.stale ? "stale" : "live");
  if (event.changed) revision.set(revision.value + 1);
}

/**
 * Throws when the stream ends. If it may not stay open, it returns after the first line, which always announces a change.
 * @param {AbortSignal} signal @param {boolean} mayStayOpen
 */
async function listen(signal, mayStayOpen) {
  const silence = new AbortController();
  const watch = () => setTimeout(() => silence.abort(), SILENCE_MS);
  let watchdog = watch();
  const { batches } = await stream("/v1/changes", {}, AbortSignal.any([signal, silence.signal]));
  for await (const events of batches) {
    clearTimeout(watchdog);
    events.forEach(receive);
    if (!mayStayOpen && events.length > 0) return silence.abort();
    watchdog = watch();
  }
  throw new Error("the stream of changes has ended");
}

/** Returns the function that disconnects. */
export const connect = () =>
  whileVisible(async (signal) => {
    while (!signal.aborted) {
      await withStreamSlot((mayStayOpen) => listen(signal, mayStayOpen)).catch((error) => {
        // Each try of a refused stream would be audited.
        if (Failure.from(error).code === "denied") signOut(error.message);
        else if (!signal.aborted) enter("offline");
      });
      await sleep(RETRY_MS);
    }
  });

// The token with which this browser is signed in.
import { persistent, Store } from "./store.js";

export const token = persistent("token");

/** Why the last session ended, if the server ended it. */
export const refusal = new Store("");

/** @param {string} [why] */
export function signOut(why = "") {
  refusal.set(why);
  token.set("");
}

/** Moves a token from the address bar, where it would be copied with links, to the store. */
export function takeTokenFromAddress() {
  if (!location.hash.startsWith("#token=")) return;
  token.set(new URLSearchParams(location.hash.slice(1)).get("token") ?? "");
  history.replaceState(null, "", "#/");
}

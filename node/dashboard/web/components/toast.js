// Short confirmations.
import { Store } from "../lib/store.js";

const SHOWN_MS = 4000;
const MS_PER_CHARACTER = 80;

export const toast = new Store(/** @type {{verdict: string, text: string} | null} */ (null));

/** @param {string} verdict @param {string} text */
export function announce(verdict, text) {
  const message = { verdict, text };
  toast.set(message);
  setTimeout(() => toast.value === message && toast.set(null), SHOWN_MS + MS_PER_CHARACTER * text.length);
}

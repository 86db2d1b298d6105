// Numbers, times and commands as people read them.

export const NONE = "–";

/** @type {[string, number][]} */
const TIME_UNITS = [
  ["d", 86400],
  ["h", 3600],
  ["min", 60],
];
const BYTE_UNITS = ["B", "kB", "MB", "GB", "TB", "PB"];

/** @param {number} n */
export const number = (n) => String(n).replace(/\B(?=(\d{3})+$)/g, ",");

/** @param {number} n @param {string} noun */
export const count = (n, noun) => `${number(n)} ${noun}${n === 1 ? "" : "s"}`;

/** Joins names as in a sentence. @param {string[]} names */
export const listed = (names) => (names.length > 1 ? `${names.slice(0, -1).join(", ")} and ${names.at(-1)}` : names.join(""));

/** @param {number} n */
export const rounded = (n) => String(n >= 10 ? Math.round(n) : Number(n.toPrecision(2)));

/** @param {number} n */
export function bytes(n) {
  let unit = 0;
  for (; n >= 999.5 && unit < BYTE_UNITS.length - 1; unit++) n /= 1000;
  return `${rounded(n)} ${BYTE_UNITS[unit]}`;
}

/** @param {number} share of 1 */
export const percent = (share) => `${rounded(Math.round(share * 1e4) / 100)}%`;

/** @param {number} seconds */
export function duration(seconds) {
  if (seconds < 1) return `${rounded(seconds * 1000)} ms`;
  const [unit, size] = TIME_UNITS.find(([, size]) => seconds >= size) ?? ["s", 1];
  return `${Math.floor(seconds / size)} ${unit}`;
}

/** @param {number} n */
export const seconds = (n) => (n < 1 ? duration(n) : `${rounded(n)} s`);

/** @param {number} at @param {number} now both in milliseconds */
export function relative(at, now) {
  const seconds = (now - at) / 1000;
  if (seconds <= -2) return `in ${duration(-seconds)}`;
  return seconds < 5 ? "just now" : `${duration(seconds)} ago`;
}

/** @param {string | number} at */
export const clock = (at) => new Date(at).toTimeString().slice(0, 8);

/** @param {string | number} at */
export const day = (at) => new Date(at).toDateString().slice(4, 10);

/** @param {string | number} at */
export const dayAndMinute = (at) => `${day(at)}, ${clock(at).slice(0, 5)}`;

/** @param {string | number} at */
export const moment = (at) => `${new Date(at).toDateString()}, ${clock(at)}`;

/** @param {string} code such as rolled_back */
export const label = (code) => code.charAt(0).toUpperCase() + code.slice(1).replaceAll("_", " ");

/** @param {string} words @param {string} system */
export const command = (words, system) => `isonomia ${words}${system === "default" ? "" : ` --system ${system}`}`;

/**
 * Removes a terminal's colour and cursor codes and its links, as the node does before it searches a log.
 * @param {string} text
 */
// eslint-disable-next-line no-control-regex
export const plain = (text) => text.replace(/\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|.)?/g, "");

/**
 * Reports whether each word of the search is in one of the texts.
 * @param {string} search @param {(string | undefined)[]} texts
 */
export function matches(search, ...texts) {
  const all = texts.join(" ").toLowerCase();
  return search
    .toLowerCase()
    .split(/\s+/)
    .every((word) => all.includes(word));
}

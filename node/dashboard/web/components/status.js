// How the server's verdicts look. Each has a shape and a word besides its colour.
import { label } from "../lib/format.js";
import { html } from "../lib/html.js";
import { icon } from "./icon.js";

/** @typedef {{tone: string, shape: IconName, verdicts: string[]}} Look */

/** @type {Look} */
const UNKNOWN = { tone: "quiet", shape: "circle-dashed", verdicts: [] };

/** @type {Look[]} in the order of lists */
const LOOKS = [
  { tone: "bad", shape: "circle-x", verdicts: ["down", "critical", "failed", "rolled_back", "stuck", "bad", "firing"] },
  { tone: "bad", shape: "wifi-off", verdicts: ["offline"] },
  { tone: "warn", shape: "triangle-exclamation-point", verdicts: ["degraded", "warning", "suspect", "aborted", "stale"] },
  UNKNOWN,
  { tone: "busy", shape: "loader-circle", verdicts: ["deploying", "running", "connecting"] },
  {
    tone: "good",
    shape: "circle-check",
    verdicts: ["ready", "alive", "settled", "ok", "verified", "live", "clearing", "resolved"],
  },
  { tone: "quiet", shape: "moon", verdicts: ["idle"] },
  { tone: "quiet", shape: "circle-pause", verdicts: ["stopped", "draining", "away", "off"] },
  { tone: "quiet", shape: "info", verdicts: ["info"] },
];

/** @param {string} verdict */
export const look = (verdict) => LOOKS.find(({ verdicts }) => verdicts.includes(verdict)) ?? UNKNOWN;

/**
 * Sorts, so that a shortened list keeps what needs attention.
 * @template {{condition: string}} T
 * @param {T[]} list
 */
export function urgentFirst(list) {
  const groups = Map.groupBy(list, ({ condition }) => look(condition));
  return LOOKS.flatMap((each) => groups.get(each) ?? []);
}

/** @param {string} verdict @param {string} text for screen readers; "" where the word stands beside it */
export const sign = (verdict, text = label(verdict)) => html`
  <span class="sign" data-tone=${look(verdict).tone} role=${text ? "img" : null} title=${text || null}>
    ${icon(look(verdict).shape)}
  </span>
`;

/** @param {string} verdict */
export const status = (verdict, text = verdict) => html`<span class="status">${sign(verdict, "")}${label(text)}</span>`;

/** @param {string} verdict */
export const badge = (verdict, text = verdict) => html`
  <span class="badge" data-tone=${look(verdict).tone}>${sign(verdict, "")}${label(text)}</span>
`;

/** @param {string} verdict @param {Markup} content */
export const notice = (verdict, content) => html`
  <div class="notice" data-tone=${look(verdict).tone}>
    ${sign(verdict)}
    <div class="stack grow">${content}</div>
  </div>
`;

/** The word for a service's condition. A job that has failed is not "down". @param {Api["ServiceStatus"]} service */
export const conditionText = ({ condition, shown_phase }) =>
  condition === "down" && shown_phase === "failed" ? "failed" : condition;

import { h, html } from "../lib/html.js";
import icons from "../third-party/icons.js";

/** @param {IconName} name */
export const icon = (name) => html`
  <svg class="icon" viewBox="0 0 24 24" aria-hidden="true">${icons[name].map(([tag, attributes]) => h(tag, attributes))}</svg>
`;

/** @param {string} type of a service */
export function typeIcon(type) {
  if (/database|redis/.test(type)) return icon("database");
  if (/fileset|repository/.test(type)) return icon("folder");
  return icon(type === "job" ? "clock" : "box");
}

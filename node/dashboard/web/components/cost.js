// What a dead node costs a system.
import { html } from "../lib/html.js";
import { notice } from "./status.js";
import { copyable } from "./text.js";

/** @param {Api["FailureCost"] | undefined} cost @param {string} system named where several are shown */
export function failureCost(cost, system = "") {
  if (!cost) return undefined;
  const { message, loss, remedy } = cost;
  return notice(
    loss === "all" ? "warning" : "info",
    html`
      <p class="small">${system && html`<strong>${system}: </strong>`}${message} ${remedy?.message}</p>
      ${remedy?.paste && html`<div class="command">${copyable(remedy.paste)}</div>`}
    `,
  );
}

// What brings back the services that wait for a node that is down.
import { actionButton, useObstacle } from "../actions/button.js";
import { takeOver } from "../actions/failover.js";
import { command, listed } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { notice } from "./status.js";
import { commandLine } from "./text.js";

/** @type {Record<Api["OutageRemedy"]["action"], (system: string, nodes: string) => string>} */
const HEADINGS = {
  take_over: (system, nodes) => `To bring ${system} back, take over from ${nodes}`,
  wait: (system, nodes) => `${system} recovers automatically without ${nodes}`,
  restore: (system) => `To bring ${system} back, choose a copy of its data`,
  start_node: (system, nodes) => `To bring ${system} back, start ${nodes} again`,
};

/** @param {{system: string, remedy: Api["OutageRemedy"]}} props */
function TakeOverButton({ system, remedy }) {
  const action = takeOver(system, remedy.services, remedy.hint ?? command("restore --take-over", system));
  const obstacle = useObstacle(action.role);
  const button = actionButton(action, remedy.action === "take_over");
  return html`<div class="row wrap">${button}<span class="small">${obstacle}</span></div>`;
}

/** @param {string} system @param {Api["OutageRemedy"]} remedy */
function remedyNotice(system, remedy) {
  const { action, nodes, message, hint } = remedy;
  const canTakeOver = action === "take_over" || action === "wait";
  return notice(action === "wait" ? "warning" : "critical", [
    html`<h2>${HEADINGS[action](system, listed(nodes))}</h2>`,
    html`<p class="small">${message}</p>`,
    canTakeOver ? h(TakeOverButton, { system, remedy }) : hint && commandLine(hint),
  ]);
}

/** @param {Api["Status"][]} systems @param {(remedy: Api["OutageRemedy"]) => boolean} wanted */
export function remedyList(systems, wanted = () => true) {
  const notices = systems.flatMap(({ system, remedies = [] }) =>
    remedies.filter(wanted).map((remedy) => remedyNotice(system, remedy)),
  );
  return notices.length > 0 && html`<div class="stack outage">${notices}</div>`;
}

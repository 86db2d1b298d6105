// What is wrong, and what to type.
import { label } from "../lib/format.js";
import { html } from "../lib/html.js";
import { serviceLink, systemLink, withParams } from "../lib/router.js";
import { icon } from "./icon.js";
import { list } from "./lists.js";
import { sign } from "./status.js";
import { commandLine, dotted, nodeName, serviceName, time } from "./text.js";

/** @param {string} system @param {string} service @param {{node?: string, until?: string}} where */
export const lastOutputLink = (system, service, where) => html`
  <a class="button" href=${withParams(serviceLink(system, service, "logs"), where)}>${icon("scroll-text")}Last output</a>
`;

/** @param {{system?: string, service?: string}} of */
export const subject = ({ system, service }) =>
  system &&
  (service
    ? serviceName({ system, service })
    : html`
        <a class="strong" href=${systemLink(system)}>${system}</a>
      `);

/** @param {Api["Problem"]} problem @param {Markup} [aside] */
export function problemRow({ severity, code, message, hint, system, service, node, since }, aside) {
  const remedies = [
    hint && commandLine(hint),
    system && service && lastOutputLink(system, service, code.startsWith("instance_") ? { node } : {}),
  ].filter(Boolean);
  return html`
    <div class="entry">
      ${sign(severity)}
      <div class="grow">
        <div class="row wrap">
          <strong>${label(code)}</strong>
          <span class="muted small">${dotted(subject({ system, service }), node && nodeName(node), since && time(since))}</span>
          ${aside}
        </div>
        <p class="small">${message}</p>
      </div>
      ${remedies.length > 0 && html`<div class="remedies row wrap">${remedies}</div>`}
    </div>
  `;
}

/** @param {Api["Problem"][]} problems */
export const problemList = (problems, first = 3) =>
  problems.length > 0 && html`<div>${list(problems, (problem) => problemRow(problem), first)}</div>`;

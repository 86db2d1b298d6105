// What is wrong, and what to type.
import { label } from "../lib/format.js";
import { html } from "../lib/html.js";
import { route, serviceLink, systemLink, withParams } from "../lib/router.js";
import { icon } from "./icon.js";
import { bounded, list } from "./lists.js";
import { sign } from "./status.js";
import { commandLine, dotted, nodeName, serviceName, time } from "./text.js";

const FIRST_CONSEQUENCES = 4;

/** @param {string} system @param {string} service @param {{node?: string, until?: string}} where */
export const lastOutputLink = (system, service, where) => html`
  <a class="button" href=${withParams(serviceLink(system, service, "logs"), where)}>${icon("scroll-text")}Last output</a>
`;

/** The service's log says nothing about these problems. */
const ABOUT_DATA = /^(writes_lost|commits_lost|data_|copies_|snapshot_|backup_|drill_)/;

/** @param {Api["Problem"]} problem */
function detailsLink({ code, system, service, node, snapshot }) {
  if (!system || !service) return null;
  if (!ABOUT_DATA.test(code)) return lastOutputLink(system, service, code.startsWith("instance_") ? { node } : {});
  const href = serviceLink(system, service, "snapshots");
  const name = snapshot ? `Snapshot ${snapshot}` : "Snapshots";
  return href !== `#${route.value.path}` && html`<a class="button" href=${href}>${icon("camera")}${name}</a>`;
}

/** @param {{system?: string, service?: string}} of */
export const subject = ({ system, service }) =>
  system &&
  (service
    ? serviceName({ system, service })
    : html`
        <a class="strong" href=${systemLink(system)}>${system}</a>
      `);

/** @param {Api["Problem"]} problem */
export const isAboutData = ({ code }) => ABOUT_DATA.test(code);

/** @param {Api["Problem"]} problem @param {Markup} [aside] */
function problemRow(problem, aside) {
  const { severity, code, message, hint, system, service, node, since, cause } = problem;
  const remedies = [hint && commandLine(hint), !cause && detailsLink(problem)].filter(Boolean);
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

/**
 * Groups as api.GroupByCause does. A cause has the place and the severity of its most urgent consequence.
 * @template {Api["Problem"]} T
 * @param {T[]} problems the most urgent first
 */
export function byCause(problems) {
  const groups = Map.groupBy(problems, (problem) => {
    const { code, system, service, node, message } = problem.cause ?? problem;
    return JSON.stringify([code, system, service, node, message]);
  });
  return [...groups.values()].flatMap((members) => {
    const [first] = members;
    if (!first) return [];
    return {
      cause: { ...(first.cause ?? first), severity: first.severity },
      listed: members.find(({ cause }) => !cause),
      consequences: members.filter(({ cause }) => cause),
    };
  });
}

/**
 * @template {Api["Problem"]} T
 * @param {T[]} problems @param {number} first how many causes to show @param {(problem: T) => Markup} [aside]
 */
export function problemList(problems, first = 3, aside) {
  const groups = list(
    byCause(problems),
    ({ cause, listed, consequences }) => {
      /** @param {T} problem */
      const row = (problem) => {
        const ownHint = problem.hint !== cause.hint && consequences.find(({ hint }) => hint === problem.hint) === problem;
        return html`<li>${problemRow({ ...problem, hint: ownHint ? problem.hint : "" }, aside?.(problem))}</li>`;
      };
      const below = bounded(
        consequences,
        FIRST_CONSEQUENCES,
        (shown) => html`<ul aria-label="Consequences">${shown.map(row)}</ul>`,
      );
      return [
        problemRow(cause, listed && aside?.(listed)),
        consequences.length > 0 && html`<div class="consequences">${below}</div>`,
      ];
    },
    first,
  );
  return problems.length > 0 && html`<div>${groups}</div>`;
}

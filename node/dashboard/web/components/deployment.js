// A deployment, while it runs and afterwards.
import { html } from "../lib/html.js";
import { serviceLabel } from "../lib/labels.js";
import { serviceLink } from "../lib/router.js";
import { bounded } from "./lists.js";
import { widthOf } from "./meter.js";
import { notice } from "./status.js";
import { muted, tag, time } from "./text.js";

/** @type {Record<string, string>} */
const VERBS = { deploy: "Deployed", rollback: "Rolled back", recover: "Recovered" };

/** @param {Api["Deployed"]} deployed */
export const deployedBy = ({ kind, at, by }) => [`${VERBS[kind] ?? "Changed"} `, time(at), by && ` by ${by}`];

/** @param {Api["Progress"]} progress */
const bar = ({ done, total }) => html`
  <span class="track" role="progressbar" aria-label="Instances in place" aria-valuenow=${done} aria-valuemax=${total}>
    <span class="used" style=${widthOf(done, total)}></span>
  </span>
`;

/**
 * The short form, which fits into a page's header.
 * @param {Api["Progress"]} progress
 */
export function briefProgress(progress) {
  const next = progress.waiting?.[0];
  return html`
    <div class="meter brief-progress" data-tone="busy">
      <div class="row">
        <span class="grow clip">${next && `${next.service} on ${next.node}: ${next.reason ?? next.phase}`}</span>
        ${muted(`${progress.done} of ${progress.total}`)}
      </div>
      ${bar(progress)}
    </div>
  `;
}

/** @param {Api["Status"]} status */
export function deployment({ condition, system, generation, why, instances, progress }) {
  if (condition !== "deploying") return null;
  const { done, total, waiting = [] } = progress;
  const old = new Set(
    instances.filter(({ obsolete }) => obsolete).map((each) => `${each.service} ${each.node} ${each.shown_phase}`),
  );
  /** @param {Api["Awaited"]} awaited */
  const row = ({ service, node, phase, reason }) => html`
    <li>
      ${tag(phase)}
      <span>
        ${old.has(`${service} ${node} ${phase}`) && muted("old ")}
        <a class="strong" href=${serviceLink(system, service)}>${serviceLabel(system, service)}</a>
        ${muted(` on ${node}`)}
      </span>
      ${muted(reason)}
    </li>
  `;
  return notice(
    condition,
    html`
      <div class="row">
        <strong class="grow">Deploying generation ${generation} of ${system}</strong>
        <span class="muted small">${done} of ${total}</span>
      </div>
      ${why && html`<p class="muted small">${why}</p>`}
      ${bar(progress)}
      ${bounded(waiting, 4, (shown) => html`<ul class="changes">${shown.map(row)}</ul>`)}
    `,
  );
}

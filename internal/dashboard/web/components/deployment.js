// A deployment while it runs.
import { html } from "../lib/html.js";
import { serviceLink } from "../lib/router.js";
import { bounded } from "./lists.js";
import { widthOf } from "./meter.js";
import { notice } from "./status.js";
import { muted, tag } from "./text.js";

/** @param {Api["Status"]} status */
export function deployment({ condition, system, generation, why, progress: { done, total, waiting = [] } }) {
  if (condition !== "deploying") return null;
  /** @param {Api["Awaited"]} awaited */
  const row = ({ service, node, phase, reason }) => html`
    <li>
      ${tag(phase)}
      <span>
        <a class="strong" href=${serviceLink(system, service)}>${service}</a>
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
      <span class="track" role="progressbar" aria-label="Instances in place" aria-valuenow=${done} aria-valuemax=${total}>
        <span class="used" style=${widthOf(done, total)}></span>
      </span>
      ${bounded(waiting, 4, (shown) => html`<ul class="changes">${shown.map(row)}</ul>`)}
    `,
  );
}

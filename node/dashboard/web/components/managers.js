// Where else to look, if the node that serves this page is down or has no leader.
import { html } from "../lib/html.js";
import { bounded } from "./lists.js";
import { notice } from "./status.js";

/** @param {Api["Manager"]} manager */
const managerRow = ({ node, host, dashboard }) =>
  dashboard
    ? html`<li><a class="link" href=${dashboard}>Dashboard of ${node}</a> <span class="muted">${host}</span></li>`
    : html`<li><strong>${node}</strong> <span class="muted">${host}: run <code>isonomia ui</code> there</span></li>`;

/** @param {Api["Manager"][]} managers */
export const otherManagers = (managers = []) =>
  managers.length > 0 &&
  notice("info", [
    html`<h2>Another manager may know more</h2>`,
    bounded(managers, 4, (shown) => html`<ul class="stack small" aria-label="Other managers">${shown.map(managerRow)}</ul>`),
  ]);

// What would happen if nodes failed.
import { post } from "../lib/api.js";
import { html } from "../lib/html.js";
import { useAnswer, useQuery } from "../lib/query.js";
import { changesOf, planDetails } from "./changes.js";
import { notice, sign } from "./status.js";

/** @param {string[]} nodes */
export function useWhatIf(nodes) {
  const generations = useQuery("/v1/systems").data?.systems.map(({ generation }) => generation);
  const members = useQuery("/v1/members").data?.members.map(({ status }) => status);
  return useAnswer(
    async () => (nodes.length > 0 ? post("/v1/whatif", { nodes }) : []),
    JSON.stringify([nodes, generations, members]),
  );
}

/** @param {Api["Plan"][]} plans */
export function forecast(plans) {
  const quorum = plans[0]?.quorum;
  return html`
    <div class="card padded stack">
      ${quorum?.lost && notice("critical", quorum.message)}
      ${planDetails(plans)}
      ${plans.flatMap(changesOf).length === 0 && html`<p class="muted">No service would move.</p>`}
      ${quorum?.lost === false && html`<p class="row muted small">${sign("ok")}${quorum.message}</p>`}
    </div>
  `;
}

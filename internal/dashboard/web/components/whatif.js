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

/**
 * Data cannot be fetched from a failed node, so a service with state leaves it only from a replica or a snapshot.
 * @param {Api["Plan"][]} plans @param {Api["Instance"][]} lost the instances on the failed nodes
 */
function lostWrites(plans, lost) {
  const moved = new Set(
    plans.flatMap(({ system, changes }) => changes.map(({ service, from }) => `${system} ${service} ${from}`)),
  );
  const names = lost
    .filter(({ managed, replicated }) => managed && !replicated)
    .filter(({ system, service, node }) => moved.has(`${system} ${service} ${node}`))
    .map(({ service }) => service);
  const text = `${names.join(", ")} would go on from a snapshot.`;
  return names.length > 0 && notice("warning", html`<p><strong>Recent writes would be missing:</strong> ${text}</p>`);
}

/** @param {Api["Plan"][]} plans @param {Api["Instance"][]} lost */
export function forecast(plans, lost) {
  const quorum = plans[0]?.quorum;
  return html`
    <div class="card padded stack">
      ${quorum?.lost && notice("critical", quorum.message)}
      ${lostWrites(plans, lost)}
      ${planDetails(plans)}
      ${plans.flatMap(changesOf).length === 0 && html`<p class="muted">No service would move.</p>`}
      ${quorum?.lost === false && html`<p class="row muted small">${sign("ok")}${quorum.message}</p>`}
    </div>
  `;
}

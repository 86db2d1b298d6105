// A system as a list.
import { Search } from "../components/controls.js";
import { table } from "../components/lists.js";
import { empty } from "../components/page.js";
import { conditionText, status as statusText, urgentFirst } from "../components/status.js";
import { muted } from "../components/text.js";
import { bytes, matches, NONE, percent } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { serviceLabel } from "../lib/labels.js";
import { useQuery } from "../lib/query.js";
import { serviceLink, useParam } from "../lib/router.js";

/** @param {Api["InstanceUsage"][] | undefined} instances @param {"cpu" | "memory"} resource */
export function totalUsed(instances, resource) {
  const amounts = instances?.flatMap(({ used }) => used[resource] ?? []) ?? [];
  return amounts.length > 0 ? (resource === "cpu" ? percent : bytes)(amounts.reduce((a, b) => a + b)) : muted(NONE);
}

/** @param {{status: Api["Status"]}} props */
export function Services({ status: { system, services, instances, replicas = [] } }) {
  const [search] = useParam("q");
  const usage = Map.groupBy(useQuery("/v1/usage", { system }).data?.instances ?? [], ({ service }) => service);
  const placed = Map.groupBy(instances, ({ service }) => service);
  /** @param {string} service */
  const nodes = (service) => [...new Set(placed.get(service)?.map(({ node }) => node))].join(", ");
  /** @param {string} service */
  const versions = (service) => [...new Set(placed.get(service)?.flatMap(({ version }) => version ?? []))].join(", ");
  /** @param {string} name */
  const standbys = (name) =>
    replicas
      .filter(({ service }) => service === name)
      .map(({ node, status }) => html`<p class="muted note">replica on ${node}: ${status}</p>`);
  const rows = urgentFirst(
    services.filter(({ name, condition, shown_phase }) =>
      matches(search, name, serviceLabel(system, name), condition, shown_phase, nodes(name)),
    ),
  );
  const content = table(rows, [
    ["Service", ({ name }) => html`<a class="strong" href=${serviceLink(system, name)}>${serviceLabel(system, name)}</a>`],
    [
      "Status",
      (row) =>
        html`${statusText(row.condition, conditionText(row))}<p class="muted note">${row.condition !== "ready" && row.reason}</p>`,
    ],
    ["Ready", ({ ready, wanted }) => `${ready} of ${wanted}`],
    ["Version", ({ name }) => versions(name) || null, "wide"],
    ["Nodes", ({ name }) => [nodes(name), standbys(name)]],
    ["Processor", ({ name }) => totalUsed(usage.get(name), "cpu"), "number"],
    ["Memory", ({ name }) => totalUsed(usage.get(name), "memory"), "number"],
  ]);
  return html`
    <div class="stack">
      <div class="row">${h(Search, { label: "Filter services" })}</div>
      ${rows.length > 0 ? content : empty("search", "No service matches", "Search for a name, a status or a node.")}
    </div>
  `;
}

// The table of instances, of a service or of a node.
import { table } from "../components/lists.js";
import { status, urgentFirst } from "../components/status.js";
import { copyable, dotted, indexMark, muted, nodeName, serviceName, time } from "../components/text.js";
import { html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { totalUsed } from "./services.js";

/** @param {Api["Instance"]} instance */
function addresses({ service, address, ports, sockets, closed_ports, also_on, container_ports }) {
  const host = address.includes(":") ? `[${address}]` : address;
  return Object.entries(ports ?? {}).map(([name, port]) => {
    const closed = closed_ports?.[name];
    const at = closed ? `${service}:${closed}` : (sockets?.[name] ?? `${host}:${port}`);
    const relays = also_on?.[name];
    const inContainer = container_ports?.[name];
    const about = [inContainer ? `port ${inContainer}` : name, closed && "cluster only", relays && `also on ${relays.join(", ")}`]
      .filter(Boolean)
      .join(", ");
    return html`<div class="row address">${muted(about)}${copyable(at)}</div>`;
  });
}

/** @param {Api["Instance"]} instance */
function phase({ condition, shown_phase, reason, obsolete, next_try, next_run, role }) {
  const notes = dotted(
    role,
    obsolete && "obsolete",
    condition === "unknown" && "health unknown",
    condition !== "ready" && reason,
    next_try && ["next try ", time(next_try)],
    next_run && ["next run ", time(next_run)],
  );
  return html`${status(condition, shown_phase)}<p class="muted note">${notes}</p>`;
}

/** @param {{instances: Api["Instance"][], namedBy: "Node" | "Service"}} props */
export function Instances({ instances, namedBy }) {
  const usage = Map.groupBy(useQuery("/v1/usage").data?.instances ?? [], ({ row }) => row);
  return table(
    urgentFirst(instances),
    [
      [namedBy, (instance) => [namedBy === "Node" ? nodeName(instance.node) : serviceName(instance), indexMark(instance.index)]],
      ["Status", phase],
      ["Version", ({ version }) => version, "wide"],
      ["Addresses", addresses, "wide"],
      ["Processor", ({ row }) => totalUsed(usage.get(row), "cpu"), "number"],
      ["Memory", ({ row }) => totalUsed(usage.get(row), "memory"), "number"],
      ["Restarts", ({ restarts }) => restarts ?? 0, "number"],
      ["Since", ({ since }) => time(since), "number"],
    ],
    20,
  );
}

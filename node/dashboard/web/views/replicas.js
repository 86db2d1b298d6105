// The replicas of a database server or a mirror, or those on a node.
import { actionButton } from "../actions/button.js";
import { promote } from "../actions/failover.js";
import { table } from "../components/lists.js";
import { facts, section } from "../components/page.js";
import { status, urgentFirst } from "../components/status.js";
import { muted, nodeName, serviceName, time } from "../components/text.js";
import { bytes, duration, NONE } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";

/** @typedef {{replicas: Api["Replica"][], namedBy: "Node" | "Service"}} Props */

/** Lag and progress change without a change of State, so they are polled. @param {Api["Replica"]} replica */
function usePolled(replica) {
  const polled = useQuery("/v1/status", { system: replica.system }).data?.replicas;
  return polled?.find(({ service, node }) => service === replica.service && node === replica.node) ?? replica;
}

/** @param {{replica: Api["Replica"]}} props */
function Standing({ replica }) {
  const polled = usePolled(replica);
  const { reason } = polled.status === replica.status ? polled : replica;
  return html`${status(replica.condition, replica.status)}<p class="muted note">${reason}</p>`;
}

/** @param {{replica: Api["Replica"]}} props */
function Lag({ replica }) {
  const { lag, mirror } = usePolled(replica);
  if (!lag) return muted(NONE);
  if (lag.bytes === 0) return "None";
  return mirror ? bytes(lag.bytes) : `${bytes(lag.bytes)}, ${duration(lag.seconds)}`;
}

/** The disk with the mirrored data of a system. @param {{system: string}} props */
export function Mirror({ system }) {
  const polled = useQuery("/v1/status", { system }).data;
  const primary = polled?.instances.find(({ mirrored, role }) => mirrored && role);
  if (!primary) return null;
  const replica = polled?.replicas?.find(({ mirror }) => mirror);
  const disk = primary.mirror;
  return section(
    "Mirror",
    facts([
      ["Primary", nodeName(primary.node)],
      ["Replica", replica ? nodeName(replica.node) : "None"],
      ["Status", replica && h(Standing, { replica })],
      [
        "Compared",
        replica &&
          (replica.percent_compared === undefined ? time(replica.compared, "Not yet") : `Now, ${replica.percent_compared}% done`),
      ],
      ["Writes", disk?.held && status("down", "held")],
      ["Size", disk && bytes(disk.size)],
      ["Used", disk?.used && bytes(disk.used)],
    ]),
    replica && actionButton(promote(replica)),
  );
}

/** @param {Props} props */
export const replicaSection = ({ replicas, namedBy }) =>
  replicas.length > 0 &&
  section(
    "Replicas",
    table(urgentFirst(replicas), [
      [namedBy, (replica) => (namedBy === "Node" ? nodeName(replica.node) : serviceName(replica))],
      ["Status", (replica) => h(Standing, { replica })],
      ["Lag", (replica) => h(Lag, { replica }), "number"],
      ["Promote", (replica) => actionButton(promote(replica)), "action"],
    ]),
  );

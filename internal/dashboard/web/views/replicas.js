// The replicas of a database server, or those on a node.
import { table } from "../components/lists.js";
import { section } from "../components/page.js";
import { status, urgentFirst } from "../components/status.js";
import { muted, nodeName, serviceName } from "../components/text.js";
import { bytes, duration, NONE } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";

/** @typedef {{replicas: Api["Replica"][], namedBy: "Node" | "Service"}} Props */

/** @param {Api["Replica"]} replica */
const standing = (replica) => html`${status(replica.condition, replica.status)}<p class="muted note">${replica.reason}</p>`;

/** Lag changes without a change of State, so it is polled. @param {{replica: Api["Replica"]}} props */
function Lag({ replica }) {
  const polled = useQuery("/v1/status", { system: replica.system }).data?.replicas;
  const { lag } = polled?.find(({ service, node }) => service === replica.service && node === replica.node) ?? replica;
  if (!lag) return muted(NONE);
  return lag.bytes === 0 ? "None" : `${bytes(lag.bytes)}, ${duration(lag.seconds)}`;
}

/** @param {Props} props */
export const replicaSection = ({ replicas, namedBy }) =>
  replicas.length > 0 &&
  section(
    "Replicas",
    table(urgentFirst(replicas), [
      [namedBy, (replica) => (namedBy === "Node" ? nodeName(replica.node) : serviceName(replica))],
      ["Status", standing],
      ["Lag", (replica) => h(Lag, { replica }), "number"],
    ]),
  );

// The copies of one service's data that are no snapshots.
import { table } from "../components/lists.js";
import { section } from "../components/page.js";
import { muted, time } from "../components/text.js";
import { useQuery } from "../lib/query.js";

/** @type {Record<string, string>} */
const NAMES = { live: "Live data", replica: "Replica", old: "Old copy", backup: "Backup" };

/** @param {Api["DataCopy"]} copy */
function age({ current, at }) {
  if (current) return "Current";
  return at ? time(at) : muted("Unknown");
}

/** @param {Api["DataCopy"]} copy */
function note({ in_reach, only }) {
  return muted(
    [!in_reach && "The node with this copy is down.", only && "No other reachable node or remote is known to have this data."]
      .filter(Boolean)
      .join(" "),
  );
}

/** @param {{system: string, service: string}} props */
export function Copies({ system, service }) {
  const copies = useQuery("/v1/copies", { system, service }).data?.filter(({ kind }) => kind !== "snapshot");
  if (!copies?.length) return null;
  return section(
    "Other copies",
    table(copies, [
      ["Copy", ({ kind, generation }) => (generation ? `${NAMES[kind]} of snapshot ${generation}` : NAMES[kind])],
      ["On", ({ node, remote }) => node ?? `remote ${remote}`],
      ["Data", age],
      ["Note", note, "wide"],
    ]),
  );
}

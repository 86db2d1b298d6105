// The snapshots of one service.
import { restore } from "../actions/actions.js";
import { actionButton } from "../actions/button.js";
import { takeOverService } from "../actions/failover.js";
import { table } from "../components/lists.js";
import { empty, loaded, section } from "../components/page.js";
import { badge, status } from "../components/status.js";
import { link, muted, tag, time } from "../components/text.js";
import { bytes, command } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { inLanguage, serviceArgument, serviceLabel } from "../lib/labels.js";
import { useQuery } from "../lib/query.js";
import { serviceLink } from "../lib/router.js";
import { Copies } from "./copies.js";
import { Timeline } from "./timeline.js";

/** @param {{system: string, used: string[]}} props the volumes and databases of a service */
export function SnapshotsOfUsedData({ system, used }) {
  return loaded(useQuery("/v1/snapshots", { system }), (all) => {
    const kept = Map.groupBy(all, ({ service }) => service);
    return section(
      "Snapshots of the data that it uses",
      table(used, [
        ["Data", (name) => link(serviceLink(system, name, "snapshots"), serviceLabel(system, name))],
        ["Newest", (name) => time(kept.get(name)?.find(({ stray }) => !stray)?.at, "No snapshot yet"), "number"],
        ["Kept", (name) => kept.get(name)?.length ?? 0, "number"],
      ]),
    );
  });
}

/** @param {{system: string, service: string, problems: Api["Problem"][]}} props */
export function Snapshots({ system, service, problems }) {
  const present = useQuery("/v1/systems")
    .data?.systems.find((each) => each.system === system)
    ?.instances.find((instance) => instance.service === service && !instance.obsolete);
  /** @param {Api["Snapshot"]} snapshot */
  function offer(snapshot) {
    // Each type numbers its own snapshots, and a restore takes those of the present one.
    if (present && present.container !== snapshot.container) return muted(`As ${snapshot.container}`);
    // A plain restore saves the present data first, which is impossible while they are out of reach.
    return actionButton(present?.stranded ? takeOverService(system, service, snapshot.generation) : restore(snapshot));
  }
  const copies = h(Copies, { system, service });
  return loaded(useQuery("/v1/snapshots", { system, service }), (snapshots) => {
    if (snapshots.length === 0) {
      const none = empty(
        "camera",
        "No snapshots yet",
        `Take a snapshot now, or set an interval: ${inLanguage(system, "x-isonomia: {backups: {every: 15m}}", 'state { every = "15m" }')}.`,
        command(`snapshot ${serviceArgument(system, service)}`, system),
      );
      return [none, copies];
    }
    /** @param {Api["Snapshot"]} row */
    const hasLostWrites = (row) => row.service === service && problems.some(({ snapshot }) => snapshot === row.generation);
    const kept = table(
      snapshots.toSorted((a, b) => Number(hasLostWrites(b)) - Number(hasLostWrites(a))),
      [
        [
          "Snapshot",
          (row) => html`
            <span class="row wrap">
              <strong>${serviceArgument(system, row.service)}@${row.generation}</strong>
              ${hasLostWrites(row) ? badge("warning", "lost writes") : row.stray && tag("stray")}
            </span>
          `,
        ],
        ["Taken", ({ at }) => time(at)],
        ["Size", ({ size }) => bytes(size), "number"],
        ["Copies on", ({ holders, remote }) => holders.concat(remote ? [`remote ${remote}`] : []).join(", ")],
        ["Test restore", ({ verification }) => (verification ? status(verification.verdict) : muted("Not tried"))],
        ["Note", ({ why, verification }) => muted(verification?.reason ?? why), "wide"],
        ["Restore", offer, "action"],
      ],
      10,
    );
    return [section("Kept snapshots", kept), copies, h(Timeline, { of: { system, service } })];
  });
}

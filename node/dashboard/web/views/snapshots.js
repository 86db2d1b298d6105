// The snapshots of one service.
import { restore } from "../actions/actions.js";
import { actionButton } from "../actions/button.js";
import { takeOverService } from "../actions/failover.js";
import { table } from "../components/lists.js";
import { empty, loaded, section } from "../components/page.js";
import { status } from "../components/status.js";
import { muted, tag, time } from "../components/text.js";
import { bytes, command } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { Copies } from "./copies.js";
import { Timeline } from "./timeline.js";

/** @param {{system: string, service: string}} props */
export function Snapshots({ system, service }) {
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
        'Take a snapshot now, or give the state block an interval: every = "15m".',
        command(`snapshot ${service}`, system),
      );
      return [none, copies];
    }
    const kept = table(
      snapshots,
      [
        [
          "Snapshot",
          ({ generation, stray }) => html`
            <span class="row">
              <strong>${service}@${generation}</strong>
              ${stray && tag("stray")}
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

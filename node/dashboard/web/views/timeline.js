// Snapshots, backups and drills over time: a lane for each state, and the same entries as a table.
import { segmented } from "../components/controls.js";
import { bounded, table } from "../components/lists.js";
import { empty, loaded, section } from "../components/page.js";
import { status } from "../components/status.js";
import { muted, serviceName, time } from "../components/text.js";
import { clock, day, moment } from "../lib/format.js";
import { html } from "../lib/html.js";
import { minute, now } from "../lib/live.js";
import { useQuery } from "../lib/query.js";
import { useParam } from "../lib/router.js";
import { useStore } from "../lib/store.js";

const HOUR = 3_600_000;
const RANGES = new Map([
  ["Hour", HOUR],
  ["Day", 24 * HOUR],
  ["Week", 7 * 24 * HOUR],
  ["Month", 30 * 24 * HOUR],
]);
const KINDS = new Map(
  Object.entries({ snapshot: "Snapshot", verification: "Test restore", offsite: "Upload", backup: "Backup", drill: "Drill" }),
);
const LEGEND = Object.entries({
  snapshot: "Snapshot",
  backup: "Backup",
  verification: "Test restore",
  drill: "Drill",
  failed: "Failed",
});

/** @param {Api["TimelineEntry"]} entry */
const owner = ({ system, service, remote }) =>
  system && service
    ? serviceName({ system, service }, "snapshots")
    : html`
        <strong>${muted("Remote ")}${remote}</strong>
      `;

/** @param {Api["TimelineEntry"][]} entries @param {number} span in milliseconds */
function lanes(entries, span) {
  const start = now.value - span;
  /** @param {Api["TimelineEntry"]} entry */
  const mark = ({ at, kind, result, message }) => html`
    <i
      class="mark ${kind} ${result}"
      style=${{ left: `${Math.min(100, (100 * (Date.parse(at) - start)) / span)}%` }}
      title="${moment(at)}: ${message}"
    ></i>
  `;
  /** @param {[string, Api["TimelineEntry"][]]} group */
  const lane = ([, own]) => html`
    <span class="clip">${own[0] && owner(own[0])}</span>
    <div class="lane" aria-hidden="true">${own.toReversed().map(mark)}</div>
  `;
  const groups = [
    ...Map.groupBy(entries, ({ system, service, remote }) => (service ? `${system}/${service}` : `/${remote}`)),
  ].sort(([a], [b]) => a.localeCompare(b));
  const ticks = [0, 0.25, 0.5, 0.75]
    .map((share) => start + share * span)
    .map((at) => (span > 24 * HOUR ? day(at) : clock(at).slice(0, 5)));
  const axis = html`<div class="axis">${[...ticks, "Now"].map((tick) => html`<span>${tick}</span>`)}</div>`;
  return html`
    <div class="card padded stack">
      ${bounded(groups, 12, (shown) => html`<div class="lanes">${shown.map(lane)}${axis}</div>`)}
      <ul class="legend">
        ${LEGEND.map(([kind, name]) => html`<li class="status muted"><i class="mark ${kind}"></i>${name}</li>`)}
      </ul>
    </div>
  `;
}

/** @param {{of: Params}} props */
export function Timeline({ of }) {
  useStore(minute); // the axis moves on while nothing happens
  const [chosen, choose] = useParam("range");
  return loaded(useQuery("/v1/timeline", of), (all) => {
    const age = now.value - Date.parse(all.at(-1)?.at ?? "");
    const range = RANGES.has(chosen) ? chosen : ([...RANGES].find(([, span]) => span > age)?.[0] ?? "Week");
    const span = RANGES.get(range) ?? HOUR;
    const entries = all.filter(({ at }) => Date.parse(at) >= now.value - span);
    const details = table(
      entries,
      [
        [
          "What",
          ({ kind, result }) => status(result, `${KINDS.get(kind) ?? kind}${result === "failed" ? " failed" : ""}`),
          "narrow",
        ],
        ["Of", owner, "narrow"],
        ["Result", ({ message }) => muted(message), "wide"],
        ["When", ({ at }) => time(at), "number"],
      ],
      6,
    );
    const content =
      entries.length > 0
        ? [lanes(entries, span), details]
        : empty("clock", `Nothing in the last ${range.toLowerCase()}`, "Snapshots, backups and drills appear here.");
    return section("Timeline", content, segmented("Range", [...RANGES.keys()], range, choose));
  });
}

import { table } from "../components/lists.js";
import { empty, loaded, PageHeader, section } from "../components/page.js";
import { problemList } from "../components/problems.js";
import { notice, status } from "../components/status.js";
import { muted, serviceName, time } from "../components/text.js";
import { duration, label } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { Timeline } from "./timeline.js";

/** @param {string} verdict @param {string} text @param {Markup} note */
const noted = (verdict, text, note) => html`
  ${status(verdict, text)}
  <p class="muted note">${note}</p>
`;

/** @param {Api["BackupStatus"]} state */
function survives({ survival }) {
  if (!survival) return muted("Unknown");
  const { copy = "", as_of } = survival;
  if (!survival.survives) return noted("failed", "no", "No usable copy is elsewhere");
  return noted("ok", "yes", [label(copy), as_of && [", ", time(as_of)]]);
}

/** @param {Api["BackupStatus"]} state */
function offsite({ last_offsite, remotes, left_out }) {
  if (left_out) return noted("warning", "none", left_out.reason);
  const doubts = (remotes ?? []).filter(({ doubt }) => doubt).map(({ remote, doubt }) => `${remote}: ${doubt}`);
  if (doubts.length === 0) return time(last_offsite, "None");
  return html`
    ${last_offsite ? time(last_offsite) : status("warning", "in doubt")}
    <p class="muted note">Remote ${doubts.join("; ")}</p>
  `;
}

/** @param {Api["BackupStatus"]} state */
const verified = ({ bad_snapshot, last_verified }) =>
  bad_snapshot ? status("failed", `snapshot ${bad_snapshot} is bad`) : time(last_verified, "Not verified");

/** @param {Api["BackupStatus"]} state */
const proven = ({ failed_drill: drill, last_proven }) =>
  drill ? noted("failed", drill.message, [`Remote ${drill.remote}, `, time(drill.at)]) : time(last_proven, "Not proven");

/** @param {Api["BackupStatus"]} state */
const isInTrouble = ({ failed_drill, bad_snapshot, survival, remotes }) =>
  Boolean(failed_drill ?? bad_snapshot) || !survival?.survives || remotes?.some(({ doubt }) => doubt);

/** @param {Api["BackupStatus"][]} states */
function stateTable(states) {
  if (states.length === 0) {
    return empty("database", "No service has managed data", "Deploy a database, or give a service a volume.");
  }
  return table(
    states.toSorted((a, b) => Number(isInTrouble(b)) - Number(isInTrouble(a))), // the list is shortened
    [
      ["Service", (state) => serviceName(state, "snapshots"), "wide"],
      ["Last snapshot", (state) => time(state.last_snapshot, "Never")],
      ["Survives its node", survives],
      ["Off-site copy", offsite],
      ["Last verified", verified],
      ["Proven off-site", proven],
      ["Time to restore", ({ restore_seconds }) => (restore_seconds ? duration(restore_seconds) : muted("Not tried")), "number"],
    ],
    10,
  );
}

/** @param {Api["Remote"][]} remotes */
function remoteTable(remotes) {
  if (remotes.length === 0) {
    return empty(
      "cloud-upload",
      "No off-site backups are set up",
      "Add an S3 bucket, an SFTP server or a directory.",
      "isonomia backup remote add NAME URL",
    );
  }
  return table(remotes, [
    ["Remote", ({ name }) => html`<strong>${name}</strong>`],
    [
      "Status",
      ({ failure, damage, problem = failure ?? damage, read_only }) =>
        problem ? noted("failed", "failed", problem) : status(read_only ? "info" : "ok", read_only ? "read-only" : "in use"),
    ],
    ["URL", ({ url }) => html`<code>${url}</code>`, "wide"],
    ["Last backup", (remote) => time(remote.last_backup, "Never"), "number"],
  ]);
}

/** @param {{overview: Api["Overview"]}} props */
export function Backups({ overview }) {
  const remotes = useQuery("/v1/backup/remotes");
  return [
    h(PageHeader, {
      title: "Backups",
      about: "Which data would survive the loss of a node or of the site, and when that was last proven.",
    }),
    remotes.data?.every(({ read_only }) => read_only) &&
      notice("warning", "Nothing is backed up, because there is no writable remote to store backups on."),
    problemList(overview.problems.filter(({ backup }) => backup)),
    section("Data", loaded(useQuery("/v1/backup/status"), stateTable)),
    h(Timeline, { of: {} }),
    section("Remotes", loaded(remotes, remoteTable)),
  ];
}

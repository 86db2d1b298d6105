import { table } from "../components/lists.js";
import { empty, loaded, PageHeader, section } from "../components/page.js";
import { status } from "../components/status.js";
import { muted, serviceName, time } from "../components/text.js";
import { duration } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { Timeline } from "./timeline.js";

/** @param {Api["BackupStatus"][]} states */
function stateTable(states) {
  if (states.length === 0) {
    return empty("database", "No service has managed data", "Deploy a database, or give a service a state block.");
  }
  return table(
    states,
    [
      ["Service", (state) => serviceName(state, "snapshots"), "wide"],
      ["Last snapshot", (state) => time(state.last_snapshot, "Never")],
      ["Off-site copy", (state) => time(state.last_offsite, "None")],
      ["Last verified", (state) => time(state.last_verified, "Never")],
      ["Proven off-site", (state) => time(state.last_proven, "Never")],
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
      ({ failure, damage, read_only }) =>
        failure || damage
          ? html`
              ${status("failed")}
              <p class="muted note">${failure ?? damage}</p>
            `
          : status("ok", read_only ? "read-only" : "in use"),
    ],
    ["URL", ({ url }) => html`<code>${url}</code>`, "wide"],
    ["Last backup", (remote) => time(remote.last_backup, "Never"), "number"],
  ]);
}

export const Backups = () => [
  h(PageHeader, {
    title: "Backups",
    about: "Which data would survive the loss of a node or of the site, and when that was last proven.",
  }),
  section("Data", loaded(useQuery("/v1/backup/status"), stateTable)),
  h(Timeline, { of: {} }),
  section("Remotes", loaded(useQuery("/v1/backup/remotes"), remoteTable)),
];

import { table } from "../components/lists.js";
import { empty, loaded, PageHeader, section } from "../components/page.js";
import { problemList, subject } from "../components/problems.js";
import { remedyList } from "../components/remedies.js";
import { badge, status } from "../components/status.js";
import { dotted, nodeName, tag, time } from "../components/text.js";
import { label } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";

const FIRST_ALERTS = 50;

/** @param {Api["Alert"]} alert */
const hasEnded = ({ status }) => status === "clearing" || status === "resolved";

/** Their advice is left out, because it no longer applies. @param {Api["Alert"][]} alerts */
const endedTable = (alerts) =>
  table(alerts, [
    ["Problem", ({ code }) => html`<strong>${label(code)}</strong>`],
    ["Status", (alert) => status(alert.status)],
    ["Of", (alert) => dotted(subject(alert), alert.node && nodeName(alert.node), alert.subject)],
    ["Began", ({ since }) => time(since)],
    ["Not yet told", ({ owed }) => owed?.join(", ")],
  ]);

/** @param {Api["Alert"][]} alerts */
function alertList(alerts) {
  if (alerts.length === 0) {
    return empty("circle-check", "No open alerts", "A problem that persists becomes an alert, which is sent to the receivers.");
  }
  return problemList(alerts, FIRST_ALERTS, (alert) => [
    badge(alert.status),
    alert.silence && tag("silenced"),
    alert.flapping && tag("flapping"),
    alert.told && tag(`sent to ${alert.told.join(", ")}`),
  ]);
}

/** @param {Api["Receiver"]} receiver */
function receiverStatus({ failure, muted, stopped }) {
  if (failure) return html`${status("failed")}<p class="muted note">${failure}</p>`;
  if (stopped) return status("warning", "held back by problems");
  return muted ? status("stopped", "muted") : status("ok", "in use");
}

/** @param {Api["Receiver"][]} receivers */
function receiverTable(receivers) {
  if (receivers.length === 0) {
    return empty(
      "bell",
      "Nobody is notified of problems",
      "Send alerts to a chat, a mailbox, a webhook or Alertmanager.",
      "isonomia alerts receiver add ops slack < slack-url.txt",
    );
  }
  return table(receivers, [
    ["Receiver", ({ name }) => html`<strong>${name}</strong>`],
    ["Status", receiverStatus],
    ["Kind", ({ kind }) => label(kind)],
    ["Least severity", ({ severity }) => label(severity)],
    ["Systems", ({ systems }) => systems?.join(", ") ?? "All"],
  ]);
}

/** @param {Api["Silence"][]} silences */
const silenceTable = (silences) =>
  table(silences, [
    ["Silence", ({ id }) => html`<code>${id}</code>`],
    [
      "Matches",
      ({ alert, code, system, service, node }) => [alert, code, system, service, node].filter(Boolean).join(", ") || "All alerts",
    ],
    ["By", ({ by, why }) => dotted(by, why), "wide"],
    ["Ends", ({ until }) => time(until), "number"],
  ]);

/** @param {{overview: Api["Overview"]}} props */
export const Alerts = ({ overview }) => [
  h(PageHeader, { title: "Alerts", about: "Problems that persist, and who is notified of them." }),
  remedyList(overview.systems),
  loaded(useQuery("/v1/alerts"), ({ alerts, receivers, silences }) => [
    section("Open", alertList(alerts.filter((alert) => !hasEnded(alert)))),
    alerts.some(hasEnded) && section("Ended", endedTable(alerts.filter(hasEnded))),
    section("Receivers", receiverTable(receivers)),
    silences.length > 0 && section("Silences", silenceTable(silences)),
  ]),
];

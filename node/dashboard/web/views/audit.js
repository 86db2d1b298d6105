// What people asked for, and how it ended.
import { Search, segmented } from "../components/controls.js";
import { table } from "../components/lists.js";
import { empty, loaded, PageHeader, partial } from "../components/page.js";
import { subject } from "../components/problems.js";
import { status } from "../components/status.js";
import { dotted, muted, nodeName, time } from "../components/text.js";
import { clock, day, number } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { useParam } from "../lib/router.js";
import { useTail } from "../lib/tail.js";

const MAX_ENTRIES = 1000;

/** Refusals have a list of their own, so that they cannot push changes out of sight. */
const OUTCOMES = new Map(Object.entries({ Allowed: "done,failed,accepted,unknown", Failed: "failed", Refused: "refused" }));
const VERDICTS = new Map(Object.entries({ done: "ok", failed: "failed", refused: "warning", accepted: "info" }));

/** @param {string} at */
const dayAndTime = (at) => `${day(at)}, ${clock(at)}`;

/**
 * Returns the newest version of each entry, newest first. The stream sends an entry again when it is repeated, or its work ends.
 * @param {Api["Event"][]} entries
 */
const newestVersions = (entries) =>
  [...new Map(entries.map((entry) => [JSON.stringify([entry.node, entry.by, entry.first ?? entry.at]), entry])).values()].sort(
    (a, b) => Date.parse(b.at) - Date.parse(a.at),
  );

/** @param {Api["Event"]} entry */
function history({ at, first, count = 0 }) {
  if (!first || clock(first) === clock(at)) return count > 1 && `${number(count)} times`;
  return count > 1 ? `${number(count)} times since ${dayAndTime(first)}` : `Requested ${dayAndTime(first)}`;
}

/** @param {Markup} content @param {Markup} note */
const noted = (content, note) => html`${content}${note && html`<p class="muted note">${note}</p>`}`;

/** @param {Api["Event"][]} entries */
const rows = (entries) =>
  table(entries, [
    ["When", ({ at }) => noted(dayAndTime(at), time(at)), "narrow"],
    [
      "Who",
      ({ by, owner, from }) => noted(html`<strong>${by}</strong>`, owner && owner !== by ? dotted(`of ${owner}`, from) : from),
      "narrow",
    ],
    ["What", (entry) => noted(dotted(subject(entry), entry.summary ?? entry.message), history(entry)), "wide"],
    ["Result", ({ outcome }) => (outcome ? status(VERDICTS.get(outcome) ?? "unknown", outcome) : muted("Unknown")), "narrow"],
    ["Node", ({ node }) => nodeName(node), "minor"],
  ]);

function Entries() {
  const [search] = useParam("q");
  const [chosen, choose] = useParam("show");
  const shown = OUTCOMES.has(chosen) ? chosen : "Allowed";
  const members = useQuery("/v1/members").data?.members.map(({ status }) => status);
  const entries = useTail("/v1/audit", { search, outcome: OUTCOMES.get(shown), tail: MAX_ENTRIES, follow: 1 }, members?.join());
  const none = empty(
    "shield-check",
    `No ${shown.toLowerCase()} request ${search ? "matches" : "is recorded"}`,
    "New entries appear here immediately.",
  );
  return html`
    <div class="stack">
      <div class="row wrap">
        ${h(Search, { label: "Search the whole log" })}${segmented("Requests", [...OUTCOMES.keys()], shown, choose)}
      </div>
      ${partial(entries.unanswered)}${loaded(entries, (all) => (all.length > 0 ? rows(newestVersions(all)) : none))}
    </div>
  `;
}

export const Audit = () => [
  h(PageHeader, { title: "Audit", about: "Who signed in, who requested which change, and how it ended." }),
  loaded(useQuery("/v1/entrance"), ({ caller }) =>
    caller?.may_operate !== false
      ? h(Entries, null)
      : empty("lock", "Only admins read the audit log", `Your role is ${caller.role}.`),
  ),
];

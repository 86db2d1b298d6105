// The generations of a system, each with its changes.
import { rollback } from "../actions/actions.js";
import { actionButton } from "../actions/button.js";
import { changeList, ingressChanges } from "../components/changes.js";
import { bounded } from "../components/lists.js";
import { empty, loaded, section } from "../components/page.js";
import { lastOutputLink } from "../components/problems.js";
import { badge, sign } from "../components/status.js";
import { dotted, link, output, tag, time } from "../components/text.js";
import { command, count, label } from "../lib/format.js";
import { html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { systemLink, useParam, withParams } from "../lib/router.js";

/** A deployment that goes on in a later generation, as after a failover, has succeeded. @param {Api["HistoryEntry"]} entry */
const shownOutcome = (entry) => (entry.continued ? "settled" : entry.outcome);

/** @param {Api["HistoryEntry"]} entry @param {Api["Status"]} status @param {boolean} alone */
function generationCard(entry, { system, generation: newest }, alone) {
  const { generation, kind, at, by, outcome, diff, failure } = entry;
  const why = entry.shown_why ?? entry.why;
  const href = withParams(systemLink(system, "history"), { generation });
  const changes = diff?.changes.slice(0, alone ? undefined : 5) ?? [];
  const omitted = (diff?.changes.length ?? 0) + (diff?.omitted ?? 0) - changes.length;
  return html`
    <div class="card padded stack grow">
      <div class="row wrap">
        <div class="push">
          <div class="row wrap">
            <h2><a href=${href}>Generation ${generation}</a></h2>
            ${generation === newest && tag("Current")}${shownOutcome(entry) !== "settled" && badge(outcome)}
          </div>
          <p class="muted small">${dotted(by ? `${label(kind)} by ${by}` : label(kind), time(at), diff?.summary)}</p>
        </div>
        ${failure && lastOutputLink(system, failure.service, { node: failure.node, until: failure.at })}
        ${generation !== newest && outcome === "settled" && actionButton(rollback(system, generation))}
      </div>
      ${why && html`<p>${why}</p>`}
      ${changeList([...changes, ...ingressChanges(diff?.ingress)], 100)}
      ${omitted > 0 && link(href, count(omitted, "more change"))}
      ${failure?.output && output(failure.output)}
    </div>
  `;
}

/** @param {{status: Api["Status"]}} props */
export function History({ status }) {
  const [generation] = useParam("generation");
  const history = useQuery("/v1/history", { system: status.system, changes: 1, generation });
  /** @param {Api["HistoryEntry"]} entry */
  const item = (entry) => html`
    <li key=${entry.generation}>${sign(shownOutcome(entry))}${generationCard(entry, status, Boolean(generation))}</li>
  `;
  return [
    generation && link(systemLink(status.system, "history"), "All generations"),
    loaded(history, (entries) => {
      if (entries.length === 0) {
        return empty(
          "git-commit-horizontal",
          "No generations",
          "Each deployment creates a generation, which is a numbered version of the system.",
          command("deploy DIR", status.system),
        );
      }
      const newestFirst = entries.toSorted((a, b) => b.generation - a.generation);
      return bounded(newestFirst, 15, (shown) => html`<ol class="history">${shown.map(item)}</ol>`);
    }),
  ];
}

/** @param {{status: Api["Status"]}} props */
export function LatestChange({ status }) {
  const { system, generation } = status;
  const card = loaded(
    useQuery("/v1/history", { system, changes: 1, generation }),
    ([entry]) => entry && generationCard(entry, status, false),
  );
  return section("Latest change", card, link(systemLink(system, "history"), "All generations"));
}

// The first screen: is all well, and if not, what do I type?
import { deployedBy, deployment } from "../components/deployment.js";
import { bounded } from "../components/lists.js";
import { otherManagers } from "../components/managers.js";
import { empty, loaded, section, useTitle } from "../components/page.js";
import { previewBadge, previewTerms } from "../components/preview.js";
import { byCause, problemList } from "../components/problems.js";
import { remedyList } from "../components/remedies.js";
import { badge, look, sign, urgentFirst } from "../components/status.js";
import { dotted, link, muted } from "../components/text.js";
import { count } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { connection, minute } from "../lib/live.js";
import { useQuery } from "../lib/query.js";
import { systemLink } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { useTail } from "../lib/tail.js";
import { eventRows } from "./events.js";
import { NodeTable } from "./nodes.js";

const MAX_CARDS = 12;
const MAX_CELLS = 40;

/** @param {Api["Overview"]} overview */
const urgentProblems = ({ problems }) => problems.filter(({ severity }) => severity !== "info");

/** @param {Api["Overview"]} overview */
export const urgentCauses = (overview) => byCause(urgentProblems(overview)).map(({ cause }) => cause);

/** @param {Api["Overview"]} overview @param {string} state of the connection @returns {[verdict: string, headline: string]} */
function headline(overview, state) {
  const urgent = urgentCauses(overview);
  if (state === "offline") return [state, "No connection to the cluster"];
  if (!overview.leader) return ["critical", "The cluster has no leader"];
  if (urgent[0]) {
    return [urgent[0].severity, `${count(urgent.length, "problem")} ${urgent.length === 1 ? "needs" : "need"} attention`];
  }
  if (state === "stale") return [state, "This node is out of date"];
  /** @type {Record<string, string>} */
  const words = { ready: "All is well", deploying: "A deployment is running", unknown: "Some nodes do not answer" };
  return [overview.condition, words[overview.condition] ?? `The cluster is ${overview.condition}`];
}

/** @param {Api["Status"]} status */
function systemCard({ system, condition, summary, services, instances, generation, deployed, urls = [], maintenance, preview }) {
  const cells = urgentFirst(services)
    .slice(0, MAX_CELLS)
    .map((service) => html`<i data-tone=${look(service.condition).tone} title="${service.name}: ${service.condition}"></i>`);
  return html`
    <a class="card padded stack system-card" href=${systemLink(system)}>
      <div>
        <div class="row">
          <h3 class="grow clip">${system}</h3>
          ${previewBadge(preview)}${maintenance && badge("warning", "maintenance")}${badge(condition)}
        </div>
        <p class="muted small">
          ${dotted(count(services.length, "service"), count(instances.length, "instance"), `generation ${generation}`)}
        </p>
        ${deployed && html`<p class="muted small clip">${deployedBy(deployed)}</p>`}
        ${preview && html`<p class="small">${previewTerms(preview)}</p>`}
        ${urls[0] && html`<p class="small clip">${urls[0]}${urls.length > 1 && muted(` and ${urls.length - 1} more`)}</p>`}
      </div>
      <div class="cells" aria-hidden="true">${cells}</div>
      <p class="small">${summary}</p>
    </a>
  `;
}

/** @param {{version: string}} props read again when this changes, so that the first screen needs no second stream */
const RecentEvents = ({ version }) => loaded(useTail("/v1/events", { tail: 5 }, version), eventRows);

/** @param {{overview: Api["Overview"]}} props */
export function Overview({ overview }) {
  const { systems, problems, leader } = overview;
  const { state } = useStore(connection);
  const [verdict, title] = headline(overview, state);
  useTitle(title);
  const nodes = useQuery("/v1/members").data?.members.filter(({ status }) => status !== "removed");
  const services = systems.reduce((sum, system) => sum + system.services.length, 0);
  const advice = problems.filter(({ severity }) => severity === "info");
  const version = JSON.stringify([
    useStore(minute),
    leader,
    problems.length,
    systems.map(({ generation, condition }) => [generation, condition]),
  ]);
  const cards = bounded(
    systems.length > MAX_CARDS ? urgentFirst(systems) : systems,
    MAX_CARDS,
    (shown) => html`<div class="cards">${shown.map(systemCard)}</div>`,
  );
  const about = dotted(
    services > 0 && `${count(services, "service")} in ${count(systems.length, "system")}`,
    leader && `leader ${leader}`,
    nodes && count(nodes.length, "node"),
  );
  return [
    html`
      <header class="verdict">
        ${sign(verdict, "")}
        <div>
          <h1 aria-live="polite">${title}</h1>
          <p class="muted">
            ${about}
          </p>
        </div>
      </header>
    `,
    (!leader || state === "offline" || state === "stale") && otherManagers(overview.other_managers),
    remedyList(systems),
    problemList(urgentProblems(overview), 5),
    systems.map(deployment).filter(Boolean).slice(0, 3),
    section(
      "Systems",
      systems.length > 0
        ? cards
        : empty(
            "boxes",
            "Nothing is deployed yet",
            "Describe your services in DIR/services.hcl and deploy them. They will appear here.",
            "isonomia deploy DIR",
          ),
    ),
    section("Nodes", h(NodeTable, { overview, first: 5 }), link("#/nodes", "All nodes")),
    advice.length > 0 && section("Worth knowing", problemList(advice)),
    section("Recent events", h(RecentEvents, { version }), link("#/events", "All events")),
  ];
}

// A system by machine. Nodes can be clicked away to see what their failure would do.
import { changesOf } from "../components/changes.js";
import { icon } from "../components/icon.js";
import { bounded } from "../components/lists.js";
import { loaded, section } from "../components/page.js";
import { badge, look, sign, urgentFirst } from "../components/status.js";
import { indexMark, muted, nodeName } from "../components/text.js";
import { forecast, useWhatIf } from "../components/whatif.js";
import { label } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { serviceLabel } from "../lib/labels.js";
import { useQuery } from "../lib/query.js";
import { serviceLink, useParam } from "../lib/router.js";

/**
 * @param {Api["Change"] | undefined} change @param {boolean} gone whether its node is clicked away
 * @returns {[verdict: string, text: string] | undefined}
 */
function fate(change, gone, bySnapshot = false) {
  if (change?.action === "move" && gone && bySnapshot) return ["warning", `To ${change.node}, from a snapshot`];
  if (change?.action === "move") return ["unknown", `Would move to ${change.node}`];
  if (gone || change?.action === "stop") return ["down", "Would stop"];
  return change && ["warning", `Would ${change.action}`];
}

/** @param {Api["Change"]} change */
const newcomer = ({ service, label: shownAs = service, index, from }) => html`
  <div class="resident newcomer row" data-tone="busy">
    ${icon("arrow-right")}
    <strong class="grow clip">${shownAs}${indexMark(index)}</strong>
    ${from ? `From ${from}` : "Would start"}
  </div>
`;

/** @param {Api["Replica"]} replica */
const standby = ({ system, service, condition, status, reason }) => html`
  <a class="resident row" data-tone=${look(condition).tone} href=${serviceLink(system, service)} title=${reason}>
    ${sign(condition, "")}
    <div class="grow clip"><strong>${service}</strong><p class="muted clip">replica</p></div>
    ${muted(label(status))}
  </a>
`;

/** @param {{status: Api["Status"]}} props */
export function Machines({ status }) {
  const [without, setWithout] = useParam("without");
  const away = without.split(",").filter(Boolean);
  const whatIf = useWhatIf(away);
  const plans = whatIf.data?.filter(({ system }) => system === status.system) ?? [];
  const changes = plans.flatMap(changesOf);
  const instances = Map.groupBy(urgentFirst(status.instances), ({ node }) => node);
  const graph = useQuery("/v1/graph", { system: status.system }).data;
  const edges = Map.groupBy(graph?.edges ?? [], ({ from }) => from);
  const [needed, setNeeded] = useState(/** @type {string[]} */ ([]));

  /** @param {Api["Instance"]} instance */
  function resident({ system, service, index, node, container, managed, replicated, condition, shown_phase, reason }) {
    const change = changes.find((each) => each.service === service && each.index === index && (each.from ?? each.node) === node);
    const bySnapshot = managed && !replicated;
    const [verdict, text] = (whatIf.data && fate(change, away.includes(node), bySnapshot)) ?? [condition, label(shown_phase)];
    const needs = [...new Set(edges.get(service)?.map(({ to }) => to))];
    const described = graph?.services.find(({ name }) => name === service);
    const kind = described?.shown_type ?? container;
    const [enter, leave] = [() => setNeeded(needs), () => setNeeded([])];
    return html`
      <a
        class="resident row ${needed.includes(service) ? "needed" : ""}"
        data-tone=${look(verdict).tone}
        href=${serviceLink(system, service)}
        title=${reason}
        onPointerEnter=${enter}
        onFocus=${enter}
        onPointerLeave=${leave}
        onBlur=${leave}
      >
        ${sign(verdict, "")}
        <div class="grow clip">
          <strong>${serviceLabel(system, service)}${indexMark(index)}</strong>
          <p class="muted clip">${needs.length > 0 ? `needs ${needs.map((name) => serviceLabel(system, name)).join(", ")}` : kind}</p>
        </div>
        ${muted(text)}
      </a>
    `;
  }

  /** @param {Api["Member"]} member */
  function machine({ name, status: health }) {
    const gone = away.includes(name);
    const toggle = () => setWithout((gone ? away.filter((node) => node !== name) : [...away, name]).join(","));
    const here = instances.get(name) ?? [];
    const replicas = status.replicas?.filter(({ node }) => node === name) ?? [];
    const coming = changes.filter(({ node, action }) => node === name && (action === "move" || action === "start"));
    return html`
      <div class="card machine stack ${gone ? "gone" : ""}" role="group" aria-label=${name}>
        <div class="row">
          ${icon("server")}
          <span class="clip">${nodeName(name)}</span>
          <span class="push row">${health !== "alive" && badge(health)}</span>
          <button class="button" aria-pressed=${gone} onClick=${toggle}>${icon("power-off")}What if it fails?</button>
        </div>
        ${bounded(here, 10, (shown) => shown.map(resident))}${bounded(replicas, 5, (shown) => shown.map(standby))}
        ${bounded(coming, 5, (shown) => shown.map(newcomer))}
        ${here.length + replicas.length + coming.length === 0 && html`<p class="more row">Nothing of ${status.system} runs here.</p>`}
      </div>
    `;
  }

  return [
    loaded(useQuery("/v1/members"), ({ members }) => {
      const present = members.filter((member) => instances.has(member.name) || !["left", "removed"].includes(member.status));
      const hostsFirst = present.toSorted((a, b) => Number(instances.has(b.name)) - Number(instances.has(a.name)));
      return bounded(hostsFirst, 12, (shown) => html`<div class="cards">${shown.map(machine)}</div>`);
    }),
    away.length > 0 &&
      section(
        `If ${away.join(" and ")} failed`,
        loaded(whatIf, () => forecast(plans)),
        html`
          <span class="muted small">A simulation: nothing is changed.</span>
          <button class="link" onClick=${() => setWithout("")}>Reset</button>
        `,
      ),
  ];
}

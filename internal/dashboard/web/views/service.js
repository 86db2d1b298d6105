import { restart, scale, snapshot, start } from "../actions/actions.js";
import { actionButton } from "../actions/button.js";
import { Charts } from "../components/charts.js";
import { bounded, list } from "../components/lists.js";
import { empty, facts, PageHeader, section, tabs } from "../components/page.js";
import { problemList } from "../components/problems.js";
import { badge, sign } from "../components/status.js";
import { dotted, muted, nodeName, output } from "../components/text.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { serviceLink, systemLink } from "../lib/router.js";
import { EventTable } from "./events.js";
import { Instances } from "./instances.js";
import { Logs } from "./logs.js";
import { Mirror, replicaSection } from "./replicas.js";
import { Snapshots } from "./snapshots.js";

/** It has no program. @param {Api["Instance"]} instance */
const isMirror = ({ container }) => container === "mirror";

/** @param {string[]} names @param {Api["Status"]} status */
function neighbours(names, { system, services }) {
  /** @param {string} name */
  const chip = (name) => html`
    <a class="status strong" href=${serviceLink(system, name)}>
      ${sign(services.find((each) => each.name === name)?.condition ?? "unknown")}${name}
    </a>
  `;
  return (
    names.length > 0 &&
    bounded([...new Set(names)], 12, (shown) => html`<div class="neighbours row wrap">${shown.map(chip)}</div>`)
  );
}

/** @param {Api["GraphService"]} described @param {Api["GraphEdge"][]} edges @param {Api["Status"]} status */
function description({ name, type, group, attributes, instances }, edges, status) {
  const needs = edges.filter(({ from }) => from === name).map(({ to }) => to);
  const neededBy = edges.filter(({ to }) => to === name).map(({ from }) => from);
  /** @type {[string, Markup][]} */
  const others = attributes.map((attribute) => [attribute.name, attribute.value]);
  const model = facts([
    ["Type", type],
    ["Group", group],
    ["Needs", neighbours(needs, status)],
    ["Needed by", neighbours(neededBy, status)],
    ...others,
  ]);
  const places = list(
    instances.filter(({ index }) => !index),
    ({ node, reasons }) => html`
      <div class="entry small">
        ${nodeName(node)}
        <span class="grow">${muted(reasons.join("; "))}</span>
      </div>
    `,
    6,
  );
  return html`<div class="columns">${section("Model", model)}${section("Why it runs there", places)}</div>`;
}

/** @param {Api["Instance"][]} instances @param {Api["Replica"][]} replicas @param {{system: string, service: string}} of */
function running(instances, replicas, of) {
  if (instances.length === 0) {
    return empty(
      "box",
      `${of.service} has no instances`,
      "It is not deployed, or no node can run it. Its logs and snapshots may still be there.",
    );
  }
  const serves = instances.some(({ ports }) => Object.keys(ports ?? {}).length > 0);
  const failed = instances.find((instance) => instance.output);
  return [
    failed?.output && section(`Last output on ${failed.node}`, output(failed.output)),
    section("Instances", h(Instances, { instances, namedBy: "Node" })),
    instances.some(({ mirrored }) => mirrored) ? h(Mirror, { system: of.system }) : replicaSection({ replicas, namedBy: "Node" }),
    !instances.some(isMirror) &&
      h(Charts, { of, measures: serves ? ["cpu", "memory", "connections", "received", "sent"] : ["cpu", "memory"] }),
  ];
}

/** @param {{overview: Api["Overview"], system: string, service: string, tab: string}} props */
export function Service({ overview, system, service, tab }) {
  const status = overview.systems.find((each) => each.system === system);
  const state = status?.services.find(({ name }) => name === service);
  const instances = status?.instances.filter((instance) => instance.service === service) ?? [];
  const replicas = status?.replicas?.filter((replica) => replica.service === service) ?? [];
  const managed = instances.some((instance) => instance.managed);
  const nodes = instances.filter(({ obsolete, index }) => !obsolete && !index).length;
  const graph = useQuery("/v1/graph", { system }).data;
  const described = graph?.services.find(({ name }) => name === service);
  const actions = state && [
    (state.condition === "stopped" ? start : restart)(system, service),
    managed ? snapshot(system, service) : scale(system, service, nodes),
  ];

  function content() {
    if (tab === "logs") return h(Logs, { system, service, instances });
    if (tab === "events") return h(EventTable, { route: "/v1/events", of: { system, service } });
    if (tab === "snapshots") return h(Snapshots, { system, service });
    return [
      problemList(overview.problems.filter((problem) => problem.system === system && problem.service === service)),
      running(instances, replicas, { system, service }),
      status && graph && described && description(described, graph.edges, status),
    ];
  }

  return [
    h(PageHeader, {
      title: service,
      parents: [[system, systemLink(system)]],
      badge: state && badge(state.condition),
      about: dotted(state && `${state.ready} of ${state.wanted} ready`, described?.description ?? described?.type),
      actions: !instances.some(isMirror) && actions?.map(actionButton),
    }),
    tabs(
      { "": "Overview", logs: "Logs", events: "Events", ...((managed || !state) && { snapshots: "Snapshots" }) },
      tab,
      (name) => serviceLink(system, service, name),
    ),
    content(),
  ];
}

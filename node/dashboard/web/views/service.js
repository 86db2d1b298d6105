import { restart, runJob, scale, snapshot, start, stop } from "../actions/actions.js";
import { actionButton } from "../actions/button.js";
import { takeOverService } from "../actions/failover.js";
import { Charts } from "../components/charts.js";
import { bounded, list } from "../components/lists.js";
import { empty, facts, PageHeader, section, tabs } from "../components/page.js";
import { isAboutData, problemList } from "../components/problems.js";
import { remedyList } from "../components/remedies.js";
import { badge, conditionText, sign } from "../components/status.js";
import { dotted, muted, nodeName, output } from "../components/text.js";
import { h, html } from "../lib/html.js";
import { serviceLabel } from "../lib/labels.js";
import { useQuery } from "../lib/query.js";
import { serviceLink, systemLink } from "../lib/router.js";
import { EventTable } from "./events.js";
import { Instances } from "./instances.js";
import { Logs } from "./logs.js";
import { Mirror, replicaSection } from "./replicas.js";
import { Snapshots, SnapshotsOfUsedData } from "./snapshots.js";

/** @import { Count } from "../actions/actions.js" */

/** It has no program. @param {Api["Instance"]} instance */
const isMirror = ({ container }) => container === "mirror";

/** @param {string[]} names @param {Api["Status"]} status */
function neighbours(names, { system, services }) {
  /** @param {string} name */
  const chip = (name) => html`
    <a class="status strong" href=${serviceLink(system, name)}>
      ${sign(services.find((each) => each.name === name)?.condition ?? "unknown")}${serviceLabel(system, name)}
    </a>
  `;
  return (
    names.length > 0 &&
    bounded([...new Set(names)], 12, (shown) => html`<div class="neighbours row wrap">${shown.map(chip)}</div>`)
  );
}

/** @param {Api["GraphService"]} described @param {Api["GraphEdge"][]} edges @param {Api["Status"]} status */
function description({ name, type, shown_type, group, attributes, instances }, edges, status) {
  const needs = edges.filter(({ from }) => from === name).map(({ to }) => to);
  const neededBy = edges.filter(({ to }) => to === name).map(({ from }) => from);
  /** @type {[string, Markup][]} */
  const others = attributes.map((attribute) => [attribute.name, attribute.value]);
  const model = facts([
    ["Type", shown_type ?? type],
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
      "The service is not deployed, or no node can run it. Its logs and snapshots may still exist.",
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

/**
 * Returns the actions that can succeed now. While a service waits for a node, the remedy of its system takes their place.
 * @param {Api["Status"]} status @param {Api["ServiceStatus"]} state @param {Api["Instance"][]} all of the service
 */
function actionsOf({ system, remedies, compose }, { name, condition }, all) {
  const instances = all.filter(({ obsolete }) => !obsolete);
  const managed = instances.some((instance) => instance.managed);
  if (all.some(isMirror)) return [];
  if (instances.some(({ stranded }) => stranded)) return remedies ? [] : [takeOverService(system, name)];
  if (remedies && instances.every(({ phase }) => phase === "lost")) return [];
  const onData = managed ? [snapshot(system, name)] : [];
  if (condition === "stopped") return [start(system, name), ...onData];
  if (instances.some(({ job }) => job)) {
    const isScheduled = instances.some(({ next_run }) => next_run);
    return [runJob(system, name), ...onData, ...(isScheduled ? [stop(system, name)] : [])];
  }
  const isPartlyStopped = instances.some(({ stopped_by }) => stopped_by);
  const first = isPartlyStopped ? start(system, name) : restart(system, name);
  return [first, stop(system, name), ...(managed ? onData : [scale(system, name, scaledCount(instances, compose))])];
}

/** What `isonomia scale` counts. @param {Api["Instance"][]} instances @param {boolean} [compose] @returns {Count} */
function scaledCount(instances, compose) {
  if (compose) return { of: "Containers", present: instances.length };
  const nodes = instances.filter(({ index }) => !index).length;
  return { of: nodes < instances.length ? "Nodes" : "Instances", present: nodes };
}

/** @param {Api["Run"]} run */
function lastRun({ outcome, exit_code, reason }) {
  if (!outcome) return "the manual run has not finished";
  if (outcome === "done") return "the last manual run succeeded";
  return `the last manual run failed: ${exit_code ? `exit code ${exit_code}` : reason}`;
}

/** @param {{overview: Api["Overview"], system: string, service: string, tab: string}} props */
export function Service({ overview, system, service, tab }) {
  const status = overview.systems.find((each) => each.system === system);
  const state = status?.services.find(({ name }) => name === service);
  const instances = status?.instances.filter((instance) => instance.service === service) ?? [];
  const replicas = status?.replicas?.filter((replica) => replica.service === service) ?? [];
  const managed = instances.some((instance) => instance.managed);
  const used = Object.entries(status?.used_data ?? {}).find(([name]) => name === service)?.[1] ?? [];
  const run = instances.find((instance) => !instance.obsolete && instance.run)?.run;
  const graph = useQuery("/v1/graph", { system }).data;
  const described = graph?.services.find(({ name }) => name === service);
  const actions = status && state ? actionsOf(status, state, instances) : [];
  const isOut = !["ready", "idle", "stopped"].includes(state?.condition ?? "") || instances.some(({ stranded }) => stranded);

  function content() {
    if (tab === "logs") return h(Logs, { system, service, instances });
    if (tab === "events") return h(EventTable, { route: "/v1/events", of: { system, service } });
    const problems = overview.problems.filter((problem) => problem.system === system && problem.service === service);
    if (tab === "snapshots") {
      return [
        problemList(problems.filter(isAboutData)),
        (managed || used.length === 0) && h(Snapshots, { system, service, problems }),
        used.length > 0 && h(SnapshotsOfUsedData, { system, used }),
      ];
    }
    return [
      problemList(problems),
      running(instances, replicas, { system, service }),
      status && graph && described && description(described, graph.edges, status),
    ];
  }

  return [
    h(PageHeader, {
      title: serviceLabel(system, service),
      parents: [[system, systemLink(system)]],
      badge: state && badge(state.condition, conditionText(state)),
      about: dotted(
        state && !instances.some(({ job }) => job) && `${state.ready} of ${state.wanted} ready`,
        described?.description ?? described?.shown_type ?? described?.type,
        run && lastRun(run),
      ),
      actions: actions.length > 0 && actions.map((action) => actionButton(action)),
    }),
    status && isOut && remedyList([status]),
    tabs(
      {
        "": "Overview",
        logs: "Logs",
        events: "Events",
        ...((managed || used.length > 0 || !state) && { snapshots: "Snapshots" }),
      },
      tab,
      (name) => serviceLink(system, service, name),
    ),
    content(),
  ];
}

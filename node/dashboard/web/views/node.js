import { drain } from "../actions/actions.js";
import { actionButton } from "../actions/button.js";
import { Charts } from "../components/charts.js";
import { meter } from "../components/meter.js";
import { empty, facts, loaded, notFound, PageHeader, section } from "../components/page.js";
import { problemList } from "../components/problems.js";
import { remedyList } from "../components/remedies.js";
import { badge, notice } from "../components/status.js";
import { dotted, tag } from "../components/text.js";
import { forecast, useWhatIf } from "../components/whatif.js";
import { duration, label } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { DiskSection } from "./disk.js";
import { Instances } from "./instances.js";
import { shownStatus } from "./nodes.js";
import { replicaSection } from "./replicas.js";

/** @param {{node: string}} props */
const IfItFails = ({ node }) => section(`If ${node} failed`, loaded(useWhatIf([node]), forecast));

/** @param {Api["Member"]} member */
function details({ version, rtt, via, note, sick, relays, attributes }) {
  const tags = Object.entries(attributes ?? {}).map(([name, value]) => tag(`${name} = ${value}`));
  return facts([
    ["Version", version],
    ["Round trip", rtt && duration(rtt / 1e9)],
    ["Reached through", via],
    ["Accepts no new instances", sick],
    ["Note", note !== sick && note],
    ["Relays connections", relays],
    ["Attributes", html`<div class="row wrap">${tags}</div>`],
  ]);
}

/** @param {string} title @param {Markup} content */
const gauge = (title, content) => html`
  <div class="card padded large-meter">
    <strong class="small">${title}</strong>
    ${content}
  </div>
`;

/** @param {{overview: Api["Overview"], node: string}} props */
export function NodePage({ overview, node }) {
  const usage = useQuery("/v1/usage").data?.nodes.find((each) => each.node === node);
  const instances = overview.systems.flatMap((system) => system.instances).filter((instance) => instance.node === node);
  const replicas = overview.systems.flatMap((system) => system.replicas ?? []).filter((replica) => replica.node === node);
  return loaded(useQuery("/v1/members"), ({ members }) => {
    const member = members.find(({ name, status }) => name === node && status !== "removed");
    if (!member) return notFound(`node ${node}`);
    const { status, role, address, zone } = member;
    return [
      h(PageHeader, {
        title: node,
        parents: [["Nodes", "#/nodes"]],
        badge: badge(status, shownStatus(member)),
        about: dotted(label(role), address, zone),
        actions: actionButton(drain(node, Boolean(member.drain))),
      }),
      member.drain && notice(member.drain.safe_to_reboot ? "ok" : "info", `${label(member.drain.message)}.`),
      remedyList(overview.systems, ({ nodes }) => nodes.includes(node)),
      problemList(overview.problems.filter((problem) => problem.node === node || problem.cause?.node === node)),
      html`
        <div class="charts">
          ${gauge("Processor", meter(usage, "cpu"))}${gauge("Memory", meter(usage, "memory"))}${gauge("Disk", meter(usage, "disk"))}
        </div>
      `,
      (instances.length > 0 || replicas.length === 0) &&
        section(
          "Instances",
          instances.length > 0
            ? h(Instances, { instances, namedBy: "Service" })
            : empty("box", "Nothing runs here", "No system that you may see has an instance on this node."),
        ),
      replicaSection({ replicas, namedBy: "Service" }),
      h(Charts, { of: { node }, measures: ["cpu", "memory", "stalls", "disk"] }),
      status === "alive" && h(IfItFails, { node }),
      h(DiskSection, { node }),
      section("Machine", details(member)),
    ];
  });
}

import { table } from "../components/lists.js";
import { meter } from "../components/meter.js";
import { loaded, PageHeader, section } from "../components/page.js";
import { notice, status, urgentFirst } from "../components/status.js";
import { commandLine, dotted, nodeName } from "../components/text.js";
import { label } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";

/** The node calls a drain "draining" until it is undone. @param {Api["Member"]} member */
export const shownStatus = ({ status, drain }) => (status === "draining" && drain?.safe_to_reboot ? "drained" : status);

/** @param {Api["Member"]} member */
function memberStatus(member) {
  const notes = new Set([member.drain?.message, member.sick, member.note]);
  return html`${status(member.status, shownStatus(member))}<p class="muted note">${dotted(...notes)}</p>`;
}

/** @param {{overview: Api["Overview"], first?: number}} props */
export function NodeTable({ overview, first }) {
  const usage = new Map(useQuery("/v1/usage").data?.nodes.map((node) => [node.node, node]));
  const instances = Map.groupBy(
    overview.systems.flatMap((system) => system.instances),
    ({ node }) => node,
  );
  return loaded(useQuery("/v1/members"), ({ members }) => {
    const rows = members
      .filter((member) => member.status !== "removed")
      .map((member) => ({ ...member, condition: member.status }));
    return table(
      urgentFirst(rows),
      [
        ["Node", ({ name, role, zone }) => html`${nodeName(name)}<p class="muted clip">${dotted(label(role), zone)}</p>`],
        ["Status", memberStatus],
        ["Processor", ({ name }) => meter(usage.get(name), "cpu"), "gauge"],
        ["Memory", ({ name }) => meter(usage.get(name), "memory"), "gauge"],
        ["Disk", ({ name }) => meter(usage.get(name), "disk"), "gauge"],
        ["Instances", ({ name }) => instances.get(name)?.length ?? 0, "number"],
      ],
      first,
    );
  });
}

/** @param {{overview: Api["Overview"]}} props */
export function Nodes({ overview }) {
  const { members, warning } = useQuery("/v1/members").data ?? {};
  const address = members?.find(({ name }) => name === overview.leader)?.address ?? "HOST:7878";
  return [
    h(PageHeader, {
      title: "Nodes",
      about: "Each bar shows what the machine uses. The tick on the bar shows what services have reserved.",
    }),
    h(NodeTable, { overview }),
    warning && notice("info", warning),
    section(
      "Add a node",
      html`
        <ol class="card padded steps">
          <li>
            <div class="stack">
              Create a token, and copy the file to the new machine.${commandLine("isonomia token create > token.txt")}
            </div>
          </li>
          <li>
            <div class="stack">
              Start the agent on the new machine.${commandLine(`isonomia agent --join ${address} --token-file token.txt`)}
            </div>
          </li>
        </ol>
      `,
    ),
  ];
}

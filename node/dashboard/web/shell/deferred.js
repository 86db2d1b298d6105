// All that the first screen does not need. It is loaded once that is drawn.
import { empty, loaded, notFound, PageHeader } from "../components/page.js";
import { listed } from "../lib/format.js";
import { h } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { segments } from "../lib/router.js";
import { Alerts } from "../views/alerts.js";
import { Audit } from "../views/audit.js";
import { Backups } from "../views/backups.js";
import { Events } from "../views/events.js";
import { NodePage } from "../views/node.js";
import { Nodes } from "../views/nodes.js";
import { Service } from "../views/service.js";
import { System } from "../views/system.js";

export { ActionForm } from "../actions/dialog.js";
export { Palette } from "./palette.js";

/** @type {Map<string, (props: {overview: Api["Overview"]}) => Markup>} */
const VIEWS = new Map(Object.entries({ nodes: Nodes, backups: Backups, alerts: Alerts, events: Events, audit: Audit }));

/**
 * The overview omits the systems that the caller may not see, so their pages would say that nothing is deployed.
 * @param {{system: string, draw: () => Markup}} props
 */
const IfAllowed = ({ system, draw }) =>
  loaded(useQuery("/v1/entrance"), ({ caller }) =>
    !caller?.systems?.length || caller.systems.includes(system)
      ? draw()
      : [
          h(PageHeader, { title: system }),
          empty("lock", "No access", `${caller.name} has access to ${listed(caller.systems)} only. Ask an admin.`),
        ],
  );

/** @param {string} path @param {Api["Overview"]} overview */
export function viewAt(path, overview) {
  const [first = "", name, tab = "", service, serviceTab = ""] = segments(path);
  if (first === "systems" && name) {
    const draw = () =>
      service
        ? h(Service, { key: `${name}/${service}`, overview, system: name, service, tab: serviceTab })
        : h(System, { key: name, overview, system: name, tab });
    return h(IfAllowed, { system: name, draw });
  }
  if (first === "nodes" && name) return h(NodePage, { key: name, overview, node: name });
  const view = VIEWS.get(first);
  return view ? h(view, { overview }) : notFound("such page");
}

// All that the first screen does not need. It is loaded once that is drawn.
import { notFound } from "../components/page.js";
import { h } from "../lib/html.js";
import { segments } from "../lib/router.js";
import { Alerts } from "../views/alerts.js";
import { Backups } from "../views/backups.js";
import { Audit, Events } from "../views/events.js";
import { NodePage } from "../views/node.js";
import { Nodes } from "../views/nodes.js";
import { Service } from "../views/service.js";
import { System } from "../views/system.js";

export { ActionForm } from "../actions/dialog.js";
export { Palette } from "./palette.js";

/** @type {Map<string, (props: {overview: Api["Overview"]}) => Markup>} */
const VIEWS = new Map(Object.entries({ nodes: Nodes, backups: Backups, alerts: Alerts, events: Events, audit: Audit }));

/** @param {string} path @param {Api["Overview"]} overview */
export function viewAt(path, overview) {
  const [first = "", name, tab = "", service, serviceTab = ""] = segments(path);
  if (first === "systems" && name && service) {
    return h(Service, { key: `${name}/${service}`, overview, system: name, service, tab: serviceTab });
  }
  if (first === "systems" && name) return h(System, { key: name, overview, system: name, tab });
  if (first === "nodes" && name) return h(NodePage, { key: name, overview, node: name });
  const view = VIEWS.get(first);
  return view ? h(view, { overview }) : notFound("such page");
}

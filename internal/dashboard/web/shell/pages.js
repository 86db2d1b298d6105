// Which view a path shows.
import { notFound } from "../components/page.js";
import { h } from "../lib/html.js";
import { segments } from "../lib/router.js";
import { Alerts } from "../views/alerts.js";
import { Backups } from "../views/backups.js";
import { Audit, Events } from "../views/events.js";
import { NodePage } from "../views/node.js";
import { Nodes } from "../views/nodes.js";
import { Overview } from "../views/overview.js";
import { Service } from "../views/service.js";
import { System } from "../views/system.js";

/** @type {{path: string, name: string, icon: IconName, view: (props: {overview: Api["Overview"]}) => Markup}[]} */
export const PAGES = [
  { path: "", name: "Overview", icon: "layout-dashboard", view: Overview },
  { path: "nodes", name: "Nodes", icon: "server", view: Nodes },
  { path: "backups", name: "Backups", icon: "archive", view: Backups },
  { path: "alerts", name: "Alerts", icon: "bell", view: Alerts },
  { path: "events", name: "Events", icon: "activity", view: Events },
  { path: "audit", name: "Audit", icon: "shield-check", view: Audit },
];

/** @param {string} path @param {Api["Overview"]} overview */
export function viewAt(path, overview) {
  const [first = "", name, tab = "", service, serviceTab = ""] = segments(path);
  if (first === "systems" && name && service) {
    return h(Service, { key: `${name}/${service}`, overview, system: name, service, tab: serviceTab });
  }
  if (first === "systems" && name) return h(System, { key: name, overview, system: name, tab });
  if (first === "nodes" && name) return h(NodePage, { key: name, overview, node: name });
  const page = PAGES.find((each) => each.path === first);
  return page ? h(page.view, { overview }) : notFound("such page");
}

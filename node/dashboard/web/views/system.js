import { maintenance, rollback } from "../actions/actions.js";
import { actionButton } from "../actions/button.js";
import { failureCost } from "../components/cost.js";
import { briefProgress, deployedBy, deployment } from "../components/deployment.js";
import { loaded, notFound, PageHeader, tabs } from "../components/page.js";
import { previewBadge, previewNotice } from "../components/preview.js";
import { problemList } from "../components/problems.js";
import { remedyList } from "../components/remedies.js";
import { badge, notice } from "../components/status.js";
import { dotted, link, urlLink } from "../components/text.js";
import { listed } from "../lib/format.js";
import { h } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { systemLink } from "../lib/router.js";
import { Dependencies } from "./dependencies.js";
import { Files } from "./files.js";
import { History, LatestChange } from "./history.js";
import { Images } from "./images.js";
import { Ingress } from "./ingress.js";
import { Machines } from "./machines.js";
import { Services } from "./services.js";

const FIRST_URLS = 3;
const TABS = {
  "": "Dependencies",
  machines: "Machines",
  services: "Services",
  images: "Images",
  ingress: "Ingress",
  files: "Files",
  history: "History",
};
const TABS_OF_A_MODEL = Object.fromEntries(Object.entries(TABS).filter(([tab]) => tab !== "files"));
const VIEWS = new Map(
  Object.entries({ machines: Machines, services: Services, images: Images, ingress: Ingress, files: Files, history: History }),
);

/** @param {Api["Status"]} status @param {Api["Problem"][]} problems @param {string} tab */
function page(status, problems, tab) {
  const { system, condition, generation, summary, deployed, preview, urls = [] } = status;
  const about = dotted(
    `Generation ${generation}`,
    deployed && deployedBy(deployed),
    summary,
    ...urls.slice(0, FIRST_URLS).map(urlLink),
    urls.length > FIRST_URLS && link(systemLink(system, "ingress"), `and ${urls.length - FIRST_URLS} more`),
  );
  const closed = status.maintenance ?? [];
  const actions = [
    condition === "deploying" && briefProgress(status.progress),
    urls.length > 0 && actionButton(closed.length > 0 ? maintenance(system, false, closed) : maintenance(system, true, urls)),
    generation > 1 && actionButton(rollback(system)),
  ];
  return [
    h(PageHeader, { title: system, badge: [previewBadge(preview), badge(condition)], about, actions }),
    preview && previewNotice(preview),
    remedyList([status]),
    closed.length > 0 && tab !== "ingress" && notice("warning", `Clients of ${listed(closed)} see the maintenance page.`),
    tabs(status.compose ? TABS : TABS_OF_A_MODEL, tab, (name) => systemLink(system, name)),
    // News come last, so that the graph stays in place while they come and go.
    h(VIEWS.get(tab) ?? Dependencies, { status }),
    tab !== "history" && [deployment(status), problemList(problems)],
    tab === "" && [failureCost(status.failure_cost), h(LatestChange, { status })],
  ];
}

/**
 * A system of which nothing runs is not in the overview, but has a history.
 * @param {{system: string}} props
 */
const Undeployed = ({ system }) =>
  loaded(useQuery("/v1/status", { system }), (status) =>
    status.generation > 0 ? page(status, [], "history") : notFound(`system ${system}`),
  );

/** @param {{overview: Api["Overview"], system: string, tab: string}} props */
export function System({ overview, system, tab }) {
  const status = overview.systems.find((each) => each.system === system);
  const problems = overview.problems.filter((problem) => problem.system === system);
  return status ? page(status, problems, tab) : h(Undeployed, { system });
}

// A system by dependency.
import { Search } from "../components/controls.js";
import { empty, loaded } from "../components/page.js";
import { link } from "../components/text.js";
import { Diagram } from "../graph/diagram.js";
import { fold, neighbourhood } from "../graph/fold.js";
import { label, matches } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { systemLink, useParam, withParams } from "../lib/router.js";

/** @param {string} kind */
const legendEntry = (kind) => html`
  <li class="status muted">
    <svg width="22" height="4" aria-hidden="true"><path class="edge ${kind}" d="M0,2H22" /></svg>
    ${kind === "container" ? "Runs in" : label(kind)}
  </li>
`;

/** @param {{status: Api["Status"]}} props */
export function Dependencies({ status }) {
  const [q] = useParam("q");
  const opened = useParam("open")[0].split("|").filter(Boolean);
  /** @param {string[]} folds */
  const linkTo = (folds) => withParams(systemLink(status.system), { q, open: folds.join("|") });
  return loaded(useQuery("/v1/graph", { system: status.system }), (graph) => {
    const services = neighbourhood(graph, (service) => matches(q, service.name, service.label, service.group));
    const { boxes, links } = fold(services, graph.edges, opened);
    const picture =
      boxes.length > 0
        ? h(Diagram, { boxes, links, status, foldLink: (name) => linkTo([...opened, name]) })
        : empty("search", "No service matches", "Search for a name or a group.");
    return html`
      <div class="stack">
        <div class="row wrap">
          ${h(Search, { label: "Focus on a service" })}
          <span class="push">${opened.length > 0 && link(linkTo(opened.slice(0, -1)), `Close ${opened.at(-1)}`)}</span>
          <ul class="legend">
            ${[...new Set(links.map(({ kind }) => kind))].map(legendEntry)}
          </ul>
        </div>
        ${picture}
      </div>
    `;
  });
}

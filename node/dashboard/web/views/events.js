// What nodes noticed.
import { Search } from "../components/controls.js";
import { table } from "../components/lists.js";
import { empty, loaded, PageHeader, partial } from "../components/page.js";
import { subject } from "../components/problems.js";
import { dotted, muted, nodeName, tag, time } from "../components/text.js";
import { matches } from "../lib/format.js";
import { h, html } from "../lib/html.js";
import { useQuery } from "../lib/query.js";
import { useParam } from "../lib/router.js";
import { useTail } from "../lib/tail.js";

const MAX_EVENTS = 1000;

/** @param {Api["Event"][]} events */
export const eventRows = (events) =>
  table(
    events.toSorted((a, b) => Date.parse(b.at) - Date.parse(a.at)),
    [
      ["When", ({ at }) => muted(time(at)), "narrow"],
      [
        events[0]?.by ? "Who" : "Kind",
        ({ kind, by, from }) =>
          by
            ? html`
                <strong>${by}</strong>
                <p class="muted">${from}</p>
              `
            : tag(kind),
        "narrow",
      ],
      ["What", (event) => dotted(subject(event), event.summary ?? event.message), "wide"],
      ["Node", ({ node }) => nodeName(node), "minor"],
    ],
  );

/** @param {{route: "/v1/events", of?: Params}} props */
export function EventTable({ route, of }) {
  const [search] = useParam("q");
  const members = useQuery("/v1/members").data?.members.map(({ status }) => status);
  const events = useTail(route, { ...of, tail: MAX_EVENTS, follow: 1 }, members?.join());
  const content = loaded(events, (all) => {
    const found = all.filter(({ kind, message, summary, system, service, node, by }) =>
      matches(search, kind, message, summary, system, service, node, by),
    );
    return found.length > 0
      ? eventRows(found)
      : empty(
          "activity",
          search ? "No entry matches" : "Nothing has happened",
          "Each node keeps its recent entries. New entries appear here immediately.",
        );
  });
  return html`
    <div class="stack">
      <div class="row">${h(Search, { label: "Filter entries" })}</div>
      ${partial(events.unanswered)}${content}
    </div>
  `;
}

export const Events = () => [
  h(PageHeader, { title: "Events", about: "Events that the nodes recorded, newest first." }),
  h(EventTable, { route: "/v1/events" }),
];

// The past of a service or a node.
import { dayAndMinute, NONE } from "../lib/format.js";
import { h, html, useLayoutEffect, useState } from "../lib/html.js";
import { useAnswer, useQuery } from "../lib/query.js";
import { useParam } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { dark } from "../lib/theme.js";
import { useWidth } from "../lib/width.js";
import { consumerTable, siteTable } from "./consumers.js";
import { segmented } from "./controls.js";
import { MEASURES } from "./measures.js";
import { failure, partial, section } from "./page.js";

const COLOURS = 5;
const PERIODS = 360;

/** @type {Map<string, string>} */
const RANGES = new Map([
  ["Hour", "1h"],
  ["Day", "24h"],
  ["Week", "168h"],
]);

/** @param {string} at */
const inSeconds = (at) => Date.parse(at) / 1000;

/**
 * Returns the beginnings of all periods, also of those without samples.
 * @param {Api["UsageReport"]} report
 */
function timesOf({ since, until, step_seconds: step }) {
  const first = Math.floor(inSeconds(since) / step) * step;
  return Array.from({ length: Math.ceil((inSeconds(until) - first) / step) }, (_, i) => first + i * step);
}

/** @param {Api["NodeReport"][]} nodes @param {number[]} times @param {import("./measures.js").Measure} measure */
const linesOf = (nodes, times, measure) =>
  nodes.flatMap(({ node, periods }, i) => {
    const byTime = new Map(periods?.map((period) => [inSeconds(period.at), period]));
    return Object.entries(measure.lines).map(([name, read], j) => ({
      name: name === "node" ? node : name,
      colour: `var(--series-${(i + j) % COLOURS})`,
      values: times.map((at) => byTime.get(at)).map((period) => (period && read(period)) ?? null),
    }));
  });

/** @param {{history?: Api["UsageReport"], measure: keyof typeof MEASURES}} props */
function Chart({ history, measure }) {
  const { title, format, least } = MEASURES[measure];
  const plot = useAnswer(() => import("./plot.js"), "").data?.plot;
  const [ref, width] = useWidth();
  const [cursor, onCursor] = useState(/** @type {number | null} */ (null));
  const times = history ? timesOf(history) : [];
  const nodes = history?.nodes.filter(({ periods }) => periods?.length) ?? [];
  const lines = linesOf(nodes, times, MEASURES[measure]).filter(({ values }) => values.some((value) => value !== null));
  useLayoutEffect(() => {
    if (!plot || !ref.current || lines.length === 0 || width === 0) return undefined;
    const chart = plot(ref.current, { width, times, lines, format, least, onCursor });
    return () => chart.destroy();
  }, [plot, history, width, useStore(dark)]);
  const legend = lines.map(({ name, colour, values }) => {
    const value = cursor === null ? (values.at(-1) ?? values.at(-2)) : values[cursor];
    return html`
      <li class="status">
        <i style=${{ background: colour }}></i>
        <span class="muted">${name}</span>
        ${typeof value === "number" ? format(value) : NONE}
      </li>
    `;
  });
  return html`
    <figure class="card padded chart">
      <figcaption class="row small">
        <strong class="grow">${title}</strong>
        <span class="muted">${cursor !== null && dayAndMinute((times[cursor] ?? 0) * 1000)}</span>
      </figcaption>
      <ul class="legend">
        ${legend}
      </ul>
      <div class="plot" ref=${ref} data-empty=${history && lines.length === 0 ? "Nothing measured" : null}></div>
    </figure>
  `;
}

/** @param {{of: Params, measures: (keyof typeof MEASURES)[]}} props */
export function Charts({ of, measures }) {
  const [chosen, choose] = useParam("last");
  const range = RANGES.has(chosen) ? chosen : "Hour";
  const { data, error } = useQuery("/v1/usage/report", { ...of, last: RANGES.get(range), periods: PERIODS });
  const consumers = data?.consumers ?? [];
  const sites = data?.sites ?? [];
  const shown = measures.concat(sites.length > 0 ? ["responses", "requests"] : []);
  const missing = (data?.nodes ?? []).filter((each) => each.missing).map((each) => `${each.node} (${each.missing})`);
  return section(
    `Last ${range.toLowerCase()}`,
    [
      html`<div class="charts">${shown.map((measure) => h(Chart, { history: data, measure }))}</div>`,
      error ? failure(error) : partial(missing.join(", ")),
      !of.service && consumers.length > 0 && consumerTable(consumers),
      sites.length > 0 && siteTable(sites),
    ],
    segmented("Time", [...RANGES.keys()], range, choose),
  );
}

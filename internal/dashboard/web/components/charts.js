// The last hour of a service or a node.
import { bytes, clock, NONE, percent, rounded } from "../lib/format.js";
import { h, html, useLayoutEffect, useState } from "../lib/html.js";
import { useAnswer, useQuery } from "../lib/query.js";
import { useStore } from "../lib/store.js";
import { dark } from "../lib/theme.js";
import { useWidth } from "../lib/width.js";
import { failure, partial, section } from "./page.js";

/** @type {Record<Exclude<keyof Api["UsageSeries"], "node">, {title: string, format: (n: number) => string, least: number}>} */
const MEASURES = {
  cpu: { title: "Processor, of one core", format: percent, least: 0.01 },
  memory: { title: "Memory", format: bytes, least: 1e6 },
  disk: { title: "Disk", format: bytes, least: 1e6 },
  connections: { title: "Connections", format: (n) => `${rounded(n)}/s`, least: 1 },
  received: { title: "Received", format: (n) => `${bytes(n)}/s`, least: 100 },
  sent: { title: "Sent", format: (n) => `${bytes(n)}/s`, least: 100 },
};
const COLOURS = 5;

/** @param {{history?: Api["UsageHistory"], measure: keyof typeof MEASURES}} props */
function Chart({ history, measure }) {
  const { title, format, least } = MEASURES[measure];
  const plot = useAnswer(() => import("./plot.js"), "").data?.plot;
  const [ref, width] = useWidth();
  const [cursor, onCursor] = useState(/** @type {number | null} */ (null));
  const times = history?.times ?? [];
  const lines = (history?.series ?? [])
    .map((series, i) => ({ name: series.node, colour: `var(--series-${i % COLOURS})`, values: series[measure] ?? [] }))
    .filter(({ values }) => values.length > 0);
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
        <span class="muted">${cursor !== null && clock((times[cursor] ?? 0) * 1000)}</span>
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
  const { data, error } = useQuery("/v1/usage/history", of);
  return section("Last hour", [
    html`<div class="charts">${measures.map((measure) => h(Chart, { history: data, measure }))}</div>`,
    error ? failure(error) : partial(Object.keys(data?.missing ?? {}).join(", ")),
  ]);
}

// Lists and tables. All are bounded, and grow on request.
import { number } from "../lib/format.js";
import { h, html, useState } from "../lib/html.js";

const PAGE = 50;

/** @param {{total: number, first: number, draw: (shown: number) => Markup}} props */
function Bounded({ total, first, draw }) {
  const [shown, setShown] = useState(first);
  const more = html`
    <div class="more row">
      ${number(shown)} of ${number(total)}
      <button type="button" class="link" onClick=${() => setShown(shown + PAGE)}>Show more</button>
    </div>
  `;
  return [draw(shown), total > shown && more];
}

/**
 * @template T
 * @param {T[]} items @param {number} first @param {(shown: T[]) => Markup} draw
 */
export const bounded = (items, first, draw) =>
  h(Bounded, { total: items.length, first, draw: (shown) => draw(items.slice(0, shown)) });

/**
 * @template T
 * @param {T[]} items @param {(item: T) => Markup} draw
 */
export const list = (items, draw, first = PAGE) =>
  bounded(items, first, (shown) => html`<ul class="card list">${shown.map((item) => html`<li>${draw(item)}</li>`)}</ul>`);

/**
 * @template T
 * @param {T[]} rows
 * @param {[heading: string, cell: (row: T) => Markup, kind?: "number" | "wide" | "narrow" | "minor" | "gauge" | "action"][]} columns
 */
export function table(rows, columns, first = PAGE) {
  const headings = columns.map(
    ([heading, , kind]) => html`
      <th class=${kind}><span class=${kind === "action" ? "visually-hidden" : ""}>${heading}</span></th>
    `,
  );
  /** @param {T} row */
  const cells = (row) => columns.map(([heading, cell, kind]) => html`<td class=${kind} data-label=${heading}>${cell(row)}</td>`);
  return bounded(
    rows,
    first,
    (shown) => html`
      <div class="card table-card">
        <table class="table">
          <thead><tr>${headings}</tr></thead>
          <tbody>
            ${shown.map((row) => html`<tr>${cells(row)}</tr>`)}
          </tbody>
        </table>
      </div>
    `,
  );
}

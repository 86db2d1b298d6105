// The parts of which views are made.
import { label } from "../lib/format.js";
import { html, useEffect } from "../lib/html.js";
import { icon } from "./icon.js";
import { notice } from "./status.js";
import { commandLine, link } from "./text.js";

/** @param {{title: string, parents?: [string, string][], badge?: Markup, about?: Markup, actions?: Markup}} props */
export function PageHeader({ title, parents = [], badge, about, actions }) {
  useTitle(title);
  const crumbs = [["Cluster", "#/"], ...parents].map(([name, href]) => html`<a href=${href}>${name}</a>${icon("chevron-right")}`);
  return html`
    <header class="page-header">
      <nav class="crumbs row" aria-label="Breadcrumbs">
        ${crumbs}
        <span class="clip">${title}</span>
      </nav>
      <div class="grow">
        <div class="row">
          <h1>${title}</h1>
          ${badge}
        </div>
        <p>${about}</p>
      </div>
      ${actions && html`<div class="row wrap">${actions}</div>`}
    </header>
  `;
}

/** @param {string} title */
export const useTitle = (title) => useEffect(() => void (document.title = `${title} · Isonomia`), [title]);

/** @param {Record<string, string>} names by tab @param {string} current @param {(tab: string) => string} href */
export function tabs(names, current, href) {
  const links = Object.entries(names).map(
    ([tab, name]) => html`<a class="tab" href=${href(tab)} aria-current=${tab === current && "page"}>${name}</a>`,
  );
  return html`<nav class="tabs" aria-label="Views">${links}</nav>`;
}

/** @param {string} title @param {Markup} content @param {Markup} [aside] */
export const section = (title, content, aside) => html`
  <section class="stack" aria-label=${title}>
    <div class="row wrap">
      <h2 class="push">${title}</h2>
      ${aside}
    </div>
    ${content}
  </section>
`;

/** @param {IconName} shape @param {string} title @param {Markup} text @param {string} [command] what to type */
export const empty = (shape, title, text, command) => html`
  <div class="card empty">
    ${icon(shape)}
    <strong>${title}</strong>
    <p>${text}</p>
    ${command && commandLine(command)}
  </div>
`;

/** @param {string} what */
export const notFound = (what) => html`
  <h1>Not found</h1>
  ${empty("search", `There is no ${what}`, link("#/", "Go to the overview"))}
`;

/** @param {[string, Markup][]} pairs those without a value are left out */
export const facts = (pairs) => html`
  <dl class="card padded facts">
    ${pairs.map(([name, value]) => value && html`<dt>${label(name)}</dt><dd>${value}</dd>`)}
  </dl>
`;

/** @param {import("../lib/api.js").Failure} error */
export const failure = (error) => html`
  <div role="alert">
    ${notice("failed", html`<p>${error.message}</p>${error.hint && html`<p class="muted small">${error.hint}</p>`}`)}
  </div>
`;

/** @param {string | undefined} nodes */
export const partial = (nodes) => nodes && notice("info", `Incomplete: no answer from ${nodes}.`);

/**
 * Draws an answer, its error, or a placeholder. An older answer stays, below the error; the shell reports a lost connection.
 * @template T
 * @param {Result<T>} result @param {(data: T) => Markup} draw
 */
export function loaded({ data, error }, draw) {
  if (data !== undefined) return [error && error.code !== "unreachable" && failure(error), draw(data)];
  return error
    ? failure(error)
    : html`
        <div class="loading" role="progressbar" aria-label="Loading"></div>
      `;
}

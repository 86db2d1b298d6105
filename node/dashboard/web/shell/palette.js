// Jumps to a page, a system, a service or a node by its name.
import { icon } from "../components/icon.js";
import { sign } from "../components/status.js";
import { matches } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { serviceLabel } from "../lib/labels.js";
import { useQuery } from "../lib/query.js";
import { nodeLink, serviceLink, systemLink } from "../lib/router.js";
import { PAGES } from "./pages.js";

const MAX_SHOWN = 9;

/** @typedef {[name: string, kind: string, shape: IconName, href: string, verdict?: string]} Target */

/** @param {Api["Status"][]} systems @param {Api["Member"][]} members @returns {Generator<Target>} */
function* targets(systems, members) {
  for (const { system, condition } of systems) yield [system, "System", "boxes", systemLink(system), condition];
  for (const page of PAGES) yield [page.name, "Page", page.icon, `#/${page.path}`];
  for (const { name, status } of members) yield [name, "Node", "server", nodeLink(name), status];
  for (const { system, services } of systems) {
    for (const { name, condition } of services) {
      yield [serviceLabel(system, name), `Service in ${system}`, "box", serviceLink(system, name), condition];
    }
    for (const { name } of services) yield [name, `Logs in ${system}`, "scroll-text", serviceLink(system, name, "logs")];
  }
}

/** @param {{close: () => void}} props */
export function Palette({ close }) {
  const [{ search, index }, setState] = useState({ search: "", index: 0 });
  const all = [...targets(useQuery("/v1/systems").data?.systems ?? [], useQuery("/v1/members").data?.members ?? [])];
  /** @param {Target} target */
  const score = ([name]) => Number(search.split(" ").includes(name)) + Number(matches(search, name));
  const found = all
    .filter(([name, kind]) => matches(search, name, kind))
    .sort((a, b) => score(b) - score(a))
    .slice(0, MAX_SHOWN);

  /** @param {Target} target */
  function go([, , , href]) {
    close();
    location.hash = href;
  }

  /** @param {KeyboardEvent} event */
  function press(event) {
    const [step, chosen] = [{ ArrowDown: 1, ArrowUp: -1 }[event.key], found[index]];
    if (!chosen || (!step && event.key !== "Enter")) return;
    event.preventDefault();
    if (step) setState({ search, index: (index + step + found.length) % found.length });
    else go(chosen);
  }

  /** @param {Typing} event */
  const type = (event) => setState({ search: event.currentTarget.value, index: 0 });
  const options = found.map((target, i) => {
    const [name, kind, shape, , verdict] = target;
    return html`
      <li
        class="row"
        role="option"
        id="target-${i}"
        aria-selected=${i === index}
        onClick=${() => go(target)}
        onPointerMove=${() => setState({ search, index: i })}
      >
        ${icon(shape)}
        <strong class="clip">${name}</strong>
        <span class="grow clip muted small">${kind}</span>
        ${verdict && sign(verdict)}
      </li>
    `;
  });
  return html`
    <div class="palette">
      <label class="row">
        ${icon("search")}
        <input
          class="grow"
          role="combobox"
          aria-label="Jump to"
          aria-expanded="true"
          aria-controls="targets"
          aria-activedescendant=${found[index] && `target-${index}`}
          placeholder="System, service, node or page"
          value=${search}
          onInput=${type}
          onKeyDown=${press}
        />
        <kbd>Esc</kbd>
      </label>
      <ul id="targets" role="listbox" aria-label="Matches" hidden=${found.length === 0}>
        ${options}
      </ul>
      ${found.length === 0 && html`<p class="padded muted">Nothing has that name.</p>`}
    </div>
  `;
}

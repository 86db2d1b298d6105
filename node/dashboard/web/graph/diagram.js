// Services as boxes, and what they need as arrows.
import { icon, typeIcon } from "../components/icon.js";
import { failure } from "../components/page.js";
import { look, sign, urgentFirst } from "../components/status.js";
import { Failure } from "../lib/api.js";
import { count, label } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { useAnswer } from "../lib/query.js";
import { serviceLink } from "../lib/router.js";
import { useWidth } from "../lib/width.js";

/** @import { Layout, Shape } from "./layout-worker.js" */
/** @import { Box, fold } from "./fold.js" */

const UPRIGHT_BELOW = 640; // pixels
const LEAST_ZOOM = 0.7; // a wider graph scrolls

/** @param {Shape} shape @returns {Promise<Layout>} */
function layOut(shape) {
  const worker = new Worker(new URL("layout-worker.js", import.meta.url), { type: "module" });
  return new Promise((resolve, reject) => {
    worker.onmessage = ({ data }) => resolve(data);
    worker.onerror = () =>
      reject(
        new Failure({
          code: "failed",
          message: "The graph could not be laid out.",
          hint: "Reload the page, or open the list of services.",
        }),
      );
    worker.postMessage(shape);
  }).finally(() => worker.terminate());
}

/** @param {Record<string, number>} lengths */
const pixels = (lengths) => Object.fromEntries(Object.entries(lengths).map(([name, length]) => [name, `${length}px`]));

/** @param {Box} box @param {Api["ServiceStatus"] | undefined} state of its most urgent service */
function boxContent({ name, services }, state) {
  const only = services.length === 1 ? services[0] : undefined;
  const nodes = [...new Set(only?.instances.map(({ node }) => node))];
  return html`
    <span class="row">
      ${only ? typeIcon(only.type) : icon("boxes")}
      <strong class="grow clip">${only?.label ?? only?.name ?? name}</strong>
      ${sign(state?.condition ?? "unknown")}
    </span>
    <span class="row muted">
      <span>${only ? label(state?.shown_phase ?? "not placed") : count(services.length, "service")}</span>
      <span class="grow clip">${nodes.length > 3 ? count(nodes.length, "node") : nodes.join(", ")}</span>
    </span>
  `;
}

/** @param {ReturnType<typeof fold> & {status: Api["Status"], foldLink: (name: string) => string}} props */
export function Diagram({ boxes, links, status, foldLink }) {
  const [ref, room] = useWidth();
  const [pointed, point] = useState(-1);
  const longestName = Math.max(
    ...boxes.map(({ name, services }) => ((services.length === 1 && services[0]?.label) || name).length),
  );
  const shape = { boxes: boxes.length, longestName, links, upright: innerWidth < UPRIGHT_BELOW };
  const { data: layout, error } = useAnswer(() => layOut(shape), JSON.stringify(shape)); // so not when only phases change
  const states = new Map(status.services.map((service) => [service.name, service]));

  /** @param {Box} box @param {number} i */
  function drawBox(box, i) {
    const [state] = urgentFirst(box.services.flatMap(({ name }) => states.get(name) ?? []));
    const only = box.services.length === 1 ? box.services[0] : undefined;
    const [enter, leave] = [() => point(i), () => point(-1)];
    return html`
      <a
        class="card box ${only ? "" : "fold"}"
        href=${only ? serviceLink(status.system, only.name) : foldLink(box.name)}
        title=${[box.name, only?.description, state?.reason].filter(Boolean).join("\n")}
        data-tone=${look(state?.condition ?? "").tone}
        style=${pixels(layout?.places[i] ?? {})}
        onPointerEnter=${enter}
        onFocus=${enter}
        onPointerLeave=${leave}
        onBlur=${leave}
      >
        ${boxContent(box, state)}
      </a>
    `;
  }

  /** @param {Layout} layout */
  const draw = ({ width, height, paths }) => html`
    <div class="drawing" style=${{ ...pixels({ width, height }), zoom: Math.max(LEAST_ZOOM, Math.min(1, room / width)) }}>
      <svg width=${width} height=${height} aria-hidden="true">
        <marker id="arrow" markerWidth="7" markerHeight="8" refX="6" refY="4" orient="auto" markerUnits="userSpaceOnUse">
          <path d="M0,0.5L7,4L0,7.5z" />
        </marker>
        ${links.map(
          ({ from, to, kind }, i) => html`
            <path
              class="edge ${kind} ${pointed === from || pointed === to ? "pointed" : ""}"
              d=${paths[i]}
              marker-end="url(#arrow)"
            />
          `,
        )}
      </svg>
      ${boxes.map(drawBox)}
    </div>
  `;

  return html`<div class="card diagram" ref=${ref}>${error && failure(error)}${layout && draw(layout)}</div>`;
}

// A service's output. The nodes do the searching, so it covers all that they keep.
import { Search } from "../components/controls.js";
import { icon } from "../components/icon.js";
import { empty, loaded, partial } from "../components/page.js";
import { commandLine, indexMark } from "../components/text.js";
import { clock, command, count, day, moment, plain } from "../lib/format.js";
import { h, html, useLayoutEffect, useMemo, useRef, useState } from "../lib/html.js";
import { serviceArgument, serviceLabel } from "../lib/labels.js";
import { now } from "../lib/live.js";
import { useQuery } from "../lib/query.js";
import { useParam } from "../lib/router.js";
import { useTail } from "../lib/tail.js";

const MAX_LINES = 500;
const NEAR_END = 24; // pixels

/** @param {Api["LogLine"]} line @param {string} pattern @param {boolean} hasReplicas */
function logLine({ at, node, index, stream, text }, pattern, hasReplicas) {
  const parts = pattern ? plain(text).split(new RegExp(`(${pattern})`, "i")) : [plain(text)];
  return html`
    <div class="log-line" data-stream=${stream}>
      <time title="${moment(at)}, ${stream}">${day(at)} ${clock(at)}</time>
      <span class="muted">${node}${indexMark(index ?? (hasReplicas ? 0 : undefined))}</span>
      <span class="grow">${parts.map((part, i) => (i % 2 ? h("mark", null, part) : part))}</span>
    </div>
  `;
}

/**
 * Stays at the end. While the user reads further up, the lines stand still.
 * @param {{lines: Api["LogLine"][], pattern: string, hasReplicas: boolean}} props
 */
function Lines({ lines, pattern, hasReplicas }) {
  /** @type {Ref<HTMLElement>} */
  const ref = useRef(null);
  const [held, hold] = useState(/** @type {typeof lines | null} */ (null));
  const shown = held ?? lines;
  useLayoutEffect(() => {
    if (!held) ref.current?.scrollTo(0, ref.current.scrollHeight);
  }, [held, lines]);
  /** @param {{currentTarget: HTMLElement}} event */
  const scroll = ({ currentTarget: box }) => hold(box.scrollHeight - box.scrollTop - box.clientHeight > NEAR_END ? shown : null);
  const rows = useMemo(() => shown.map((line) => logLine(line, pattern, hasReplicas)), [shown, pattern, hasReplicas]);
  return html`
    <div class="log-frame">
      <div class="card log" role="log" aria-live="off" aria-label="Output" tabindex="0" ref=${ref} onScroll=${scroll}>
        ${rows}
      </div>
      ${held && html`<button class="button" onClick=${() => hold(null)}>${icon("arrow-down-to-line")}Newest lines</button>`}
    </div>
  `;
}

/** @param {{system: string, service: string, instances: Api["Instance"][]}} props */
export function Logs({ system, service, instances }) {
  const [search] = useParam("q");
  const [node, setNode] = useParam("node");
  const [until, setUntil] = useParam("until");
  const grep = search.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");
  const nodes = [...new Set([...instances.map((instance) => instance.node), node])].filter(Boolean).sort();
  const log = useTail(
    "/v1/logs",
    { system, service, node, grep, until, brief: 1, tail: MAX_LINES, follow: Number(!until) },
    nodes.join(),
  );
  // Only the replicas of a Compose service have a log each.
  const isCompose = useQuery("/v1/systems").data?.systems.some((each) => each.system === system && each.compose);
  const hasReplicas = Boolean(isCompose) && instances.some(({ index }) => index !== undefined);
  const toggle = () => setUntil(until ? "" : new Date(now.value + 1000).toISOString());
  /** @param {Typing} event */
  const choose = (event) => setNode(event.currentTarget.value);
  const noOutput = log.unanswered
    ? empty("scroll-text", "No output on the nodes that answer", "Each node keeps the output of its own instances.")
    : empty("scroll-text", "No output", `What ${serviceLabel(system, service)} writes to stdout and stderr appears here.`);
  const nothing = search
    ? empty("search", "No line matches", "A search that contains capital letters is case-sensitive.")
    : noOutput;
  return html`
    <div class="stack">
      <div class="row wrap">
        ${h(Search, { label: "Search the log" })}
        <select class="field" aria-label="Node" value=${node} onChange=${choose}>
          <option value="">All nodes</option>
          ${nodes.map((name) => html`<option>${name}</option>`)}
        </select>
        <span class="push muted small">
          ${log.data && `Last ${count(log.data.length, "line")}`}${until && ` until ${moment(until)}`}
        </span>
        <button class="button" onClick=${toggle}>${icon(until ? "play" : "circle-pause")}${until ? "Follow" : "Pause"}</button>
      </div>
      ${loaded(log, (lines) => (lines.length > 0 ? h(Lines, { key: [grep, node, until].join(), lines, pattern: grep, hasReplicas }) : nothing))}
      ${partial(log.unanswered)}${commandLine(command(`logs ${serviceArgument(system, service)} --follow`, system))}
    </div>
  `;
}

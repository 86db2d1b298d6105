// Who has used a node, and how fast published services have answered.
import { bytes, dayAndMinute, label, NONE, number, percent, seconds } from "../lib/format.js";
import { html } from "../lib/html.js";
import { serviceLabel } from "../lib/labels.js";
import { serviceLink } from "../lib/router.js";
import { table } from "./lists.js";
import { link } from "./text.js";

const FIRST_ROWS = 8;

/** @type {Record<string, string>} */
const UNNAMED = { service: "Other services", isonomia: "Isonomia", other: "Rest of the machine" };

/** @param {{work?: string, system?: string, service?: string}} consumer */
function name({ work = "service", system = "", service }) {
  if (!service) return UNNAMED[work] ?? label(work);
  return link(
    serviceLink(system, service),
    `${work === "service" ? "" : `${label(work)} of `}${system}/${serviceLabel(system, service)}`,
  );
}

/** @param {number | undefined} value @param {(n: number) => string} format @param {string} [at] */
const figure = (value, format, at) =>
  value === undefined ? NONE : html`${format(value)}${at && html`<p class="muted">${dayAndMinute(at)}</p>`}`;

/**
 * Victims come first, then those with the largest share of processor or memory.
 * @param {Api["ConsumerUsage"][]} consumers
 */
export function consumerTable(consumers) {
  const mostCPU = Math.max(0.01, ...consumers.map((c) => c.peak_cpu ?? 0));
  const mostMemory = Math.max(1, ...consumers.map((c) => c.used.memory ?? 0));
  /** @param {Api["ConsumerUsage"]} c */
  const weight = (c) => (c.kills ?? 0) + Math.max((c.peak_cpu ?? 0) / mostCPU, (c.used.memory ?? 0) / mostMemory);
  return table(
    consumers.toSorted((a, b) => weight(b) - weight(a)),
    [
      ["Consumer", name],
      ["Processor", (c) => figure(c.used.cpu, percent), "number"],
      ["Busiest minute", (c) => figure(c.peak_cpu, percent, c.peak_cpu_at), "number"],
      ["Most memory", (c) => figure(c.used.memory, bytes, c.peak_memory_at), "number"],
      ["Disk", (c) => figure(c.disk_io, (n) => `${bytes(n)}/s`), "number"],
      ["Killed", (c) => number(c.kills ?? 0), "number"],
    ],
    FIRST_ROWS,
  );
}

/** @param {Api["SiteUsage"][]} sites */
export const siteTable = (sites) =>
  table(
    sites.toSorted((a, b) => b.responses.mean_seconds - a.responses.mean_seconds),
    [
      ["Published", name],
      ["Requests", ({ responses }) => number(responses.requests), "number"],
      ["Failed", ({ responses }) => number(responses.failed), "number"],
      ["Mean", ({ responses }) => seconds(responses.mean_seconds), "number"],
      ["95% within", ({ responses }) => (responses.p95_seconds ? seconds(responses.p95_seconds) : "over 30 s"), "number"],
    ],
    FIRST_ROWS,
  );

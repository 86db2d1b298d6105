// What the charts of a service or a node can show.
import { bytes, percent, rounded, seconds } from "../lib/format.js";

/** @typedef {(period: Api["UsagePeriod"]) => number | null | undefined} Reader */

/**
 * @typedef {object} Measure
 * @property {string} title
 * @property {(n: number) => string} format
 * @property {number} least top of the axis
 * @property {Record<string, Reader>} lines by name; "node" stands for the node's
 */

/** @param {number} n */
const perSecond = (n) => `${rounded(n)}/s`;

/** @param {number} n */
const bytesPerSecond = (n) => `${bytes(n)}/s`;

/** @satisfies {Record<string, Measure>} */
export const MEASURES = {
  cpu: {
    title: "Processor use, as a share of one core",
    format: percent,
    least: 0.01,
    lines: { node: (p) => p.used.cpu, Isonomia: (p) => p.own?.cpu },
  },
  memory: { title: "Memory", format: bytes, least: 1e6, lines: { node: (p) => p.used.memory, Isonomia: (p) => p.own?.memory } },
  stalls: {
    title: "Stalls",
    format: percent,
    least: 0.1,
    lines: {
      Processor: (p) => p.stalls?.cpu,
      Memory: (p) => p.stalls?.memory,
      Disk: (p) => p.stalls?.disk,
      Steal: (p) => p.stalls?.steal,
    },
  },
  disk: { title: "Disk", format: bytes, least: 1e6, lines: { node: (p) => p.used.disk } },
  connections: { title: "Connections", format: perSecond, least: 1, lines: { node: (p) => p.traffic?.connections } },
  received: { title: "Received", format: bytesPerSecond, least: 100, lines: { node: (p) => p.traffic?.received } },
  sent: { title: "Sent", format: bytesPerSecond, least: 100, lines: { node: (p) => p.traffic?.sent } },
  responses: { title: "Mean response time", format: seconds, least: 0.01, lines: { node: (p) => p.responses?.mean_seconds } },
  requests: {
    title: "Requests",
    format: perSecond,
    least: 1,
    lines: { node: (p) => (p.responses?.requests ?? 0) / Math.max(p.seconds, 1) },
  },
};

// uPlot in the page's style. It is loaded with the first chart.
import { clock, day } from "../lib/format.js";
import uPlot from "../third-party/uplot.js";

const LEAST_SECONDS = 300; // the axis of a young service grows from this to the whole range
const TICK_SECONDS = [1, 2, 5, 10, 15, 30, 60, 120, 180, 360, 720, 1440, 2880, 5760].map((minutes) => minutes * 60);

/** @param {number} at in milliseconds */
const tick = (at) => (clock(at).startsWith("00:00") ? day(at) : clock(at).slice(0, 5));

/**
 * Returns the indexes of the values between two gaps, which no line shows.
 * @param {(number | null)[]} values
 */
const isolated = (values) =>
  [...values.keys()].filter((i) => values[i] !== null && (values[i - 1] ?? values[i + 1] ?? null) === null);

/**
 * @typedef {object} Plot
 * @property {number} width
 * @property {number[]} times
 * @property {{colour: string, values: (number | null)[]}[]} lines
 * @property {(n: number) => string} format
 * @property {number} least top of the axis, so that noise does not look like load
 * @property {(index: number | null) => void} onCursor
 */

/** @param {HTMLElement} element @param {Plot} plot */
export function plot(element, { width, times, lines, format, least, onCursor }) {
  /** @param {string} colour */
  function resolve(colour) {
    element.style.color = colour;
    return getComputedStyle(element).color;
  }
  const firstMeasured = times.find((_, i) => lines.some(({ values }) => values[i] !== null)) ?? Infinity;
  const axis = { stroke: resolve("var(--muted)"), font: `11px ${getComputedStyle(element).fontFamily}`, ticks: { show: false } };
  /** @type {uPlot.Options} */
  const options = {
    width,
    height: element.clientHeight,
    padding: [8, 14, 0, 0],
    legend: { show: false },
    cursor: { y: false, drag: { x: false }, sync: { key: "usage" } },
    scales: {
      x: { range: (_plot, _min, last) => [Math.min(firstMeasured, last - LEAST_SECONDS), last] },
      y: { range: (_plot, _min, max) => [0, Math.max(least, max * 1.15)] },
    },
    axes: [
      {
        ...axis,
        size: 24,
        gap: 9,
        space: 56,
        incrs: TICK_SECONDS,
        grid: { show: false },
        values: (_, ticks) => ticks.map((at) => tick(at * 1000)),
      },
      {
        ...axis,
        size: 54,
        space: 28,
        grid: { stroke: resolve("var(--line)"), width: 1 },
        values: (_, ticks) => ticks.map(format),
      },
    ],
    series: [
      {},
      ...lines.map(({ colour, values }) => ({
        stroke: resolve(colour),
        fill: resolve(`color-mix(in srgb, ${colour} 9%, transparent)`),
        width: 1.5,
        points: { size: 3, filter: () => isolated(values) },
      })),
    ],
    hooks: { setCursor: [({ cursor }) => onCursor(cursor.idx ?? null)] },
  };
  return new uPlot(options, [times, ...lines.map(({ values }) => values)], element);
}

// Lays a graph out, off the page's thread.
import { Graph, layout } from "../third-party/dagre.js";

/** @typedef {{boxes: number, longestName: number, links: {from: number, to: number}[], upright: boolean}} Shape */
/** @typedef {{x: number, y: number}} Point */
/** @typedef {ReturnType<typeof arrange>} Layout */

const GAP = 24;
const MAX_WIDTH = 320;
const CHARACTER = 8; // its width, roughly
const ARROW = 3; // distance of its tip from the box

/** @param {Point[]} points @param {boolean} upright */
function curve(points, upright) {
  const parts = points.map(({ x, y }, i) => {
    const last = points[i - 1];
    if (!last) return `M${x},${y}`;
    const [midX, midY] = [(last.x + x) / 2, (last.y + y) / 2];
    return upright ? `C${last.x},${midY} ${x},${midY} ${x},${y}` : `C${midX},${last.y} ${midX},${y} ${x},${y}`;
  });
  return parts.join("");
}

/** @param {Point[]} centres of the boxes and of the gaps on its way @param {number} half of a box's length @param {boolean} upright */
function edgePath(centres, half, upright) {
  const axis = upright ? "y" : "x";
  const direction = Math.sign((centres.at(-1)?.[axis] ?? 0) - (centres[0]?.[axis] ?? 0));
  const points = centres.flatMap((centre, i) => {
    const offsets = i === centres.length - 1 ? [-half - 4 * ARROW, -half - ARROW] : [-half, half];
    return offsets.map((offset) => ({ ...centre, [axis]: centre[axis] + direction * offset }));
  });
  return curve(points.slice(1), upright);
}

/** @param {Shape} shape */
function arrange({ boxes, longestName, links, upright }) {
  const [least, padding] = upright ? [124, 50] : [184, 74];
  const size = { width: Math.min(MAX_WIDTH, Math.max(least, padding + CHARACTER * longestName)), height: 64 };
  const graph = new Graph().setGraph({
    rankdir: upright ? "TB" : "LR",
    nodesep: upright ? GAP / 2 : GAP,
    ranksep: upright ? 48 : 76,
    edgesep: 8,
  });
  for (const { from, to } of links) {
    graph
      .setNode(`${from}`, { ...size })
      .setNode(`${to}`, { ...size })
      .setEdge(`${from}`, `${to}`, {});
  }
  if (links.length > 0) layout(graph);
  const paths = links.map(({ from, to }) => {
    /** @type {Point[]} dagre alternates between ranks and the spaces between them */
    const points = graph.edge(`${from}`, `${to}`).points;
    const passed = points.filter((_, i) => i % 2 === 0).slice(1, -1);
    return edgePath([graph.node(`${from}`), ...passed, graph.node(`${to}`)], (upright ? size.height : size.width) / 2, upright);
  });

  // dagre would put all unconnected boxes in one long rank. They form a grid below the others.
  const { width = 0, height = -GAP } = graph.graph();
  const columns = upright ? 2 : 4;
  let loose = 0;
  const places = Array.from({ length: boxes }, (_, i) => {
    const centre = graph.node(`${i}`);
    if (centre) return { left: centre.x - size.width / 2, top: centre.y - size.height / 2, ...size };
    const [column, row] = [loose % columns, Math.floor(loose++ / columns)];
    return { left: column * (size.width + GAP), top: height + GAP + row * (size.height + GAP), ...size };
  });
  return {
    places,
    paths,
    width: Math.max(width, ...places.map(({ left }) => left + size.width)),
    height: Math.max(height, ...places.map(({ top }) => top + size.height)),
  };
}

addEventListener("message", ({ data }) => postMessage(arrange(data)));

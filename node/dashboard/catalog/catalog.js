// The script of the file that `isonomia document` writes: it draws the pictures and filters the entries.
import { Graph, layout } from "../web/third-party/dagre.js";

/**
 * @typedef {{id: string, title: string, note: string, text: string, shape: string, outside: boolean}} Box
 * @typedef {{from: string, to: string, kind: string}} Arrow
 * @typedef {{boxes: Box[], arrows: Arrow[]}} Diagram
 * @typedef {{x: number, y: number}} Point
 * @typedef {Point & {width: number, height: number}} Place
 */

const BOX = { height: 48, minWidth: 112, padding: 12, textX: 38 };
const HEAD_LENGTH = 8;
const PAGE_WIDTH = 940;
const CROWDED = 40; // boxes
const MIN_SCALE = 0.7; // a picture that would have to shrink more scrolls
const DRAWN_UNASKED = 1000; // boxes and arrows: the layout of more blocks the page for seconds

/** @type {Record<string, string>} */
const ICONS = {
  program: "M3 2h10l2 2v8l-2 2H3l-2-2V4zM4.5 6l2 2-2 2M8.5 10h3",
  data: "M2 3.5a6 2.5 0 1 0 12 0 6 2.5 0 1 0-12 0v9a6 2.5 0 0 0 12 0v-9M2 8a6 2.5 0 0 0 12 0",
  job: "M4 2l10 6-10 6z",
  package: "M8 1l6 3.5v7L8 15l-6-3.5v-7zM2 4.5L8 8l6-3.5M8 8v7",
  group: "M1 2.5h5l2 2h7v9H1z",
};
/** @type {Record<string, string>} */
const HEADS = { container: "M0 0l-6-4-6 4 6 4z", uses: "M0 0a3.5 3.5 0 1 0-7 0 3.5 3.5 0 1 0 7 0" };
const PLAIN_HEAD = "M0 0l-7-3.5v7z";

/** @type {(selector: string, within?: ParentNode) => HTMLElement[]} */
const all = (selector, within = document) => Array.from(within.querySelectorAll(selector));

/** @type {(name: string, attributes: Record<string, string | number | boolean>, ...children: (Node | string)[]) => SVGElement} */
function svg(name, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, String(value));
  element.append(...children);
  return element;
}

const ruler = /** @type {CanvasRenderingContext2D} */ (document.createElement("canvas").getContext("2d"));
const { fontFamily } = getComputedStyle(document.body);

/** @type {(text: string, font: string) => number} */
function textWidth(text, font) {
  ruler.font = `${font} ${fontFamily}`;
  return Math.ceil(ruler.measureText(text).width);
}

/**
 * Splits a diagram into its connected parts, the largest first. The page wraps them like words, where a single layout
 * would put them all in one row.
 * @param {Diagram} diagram
 */
function connectedParts({ boxes, arrows }) {
  /** @type {Map<string, Diagram>} */
  const parts = new Map(boxes.map((box) => [box.id, { boxes: [box], arrows: [] }]));
  for (const { from, to } of arrows) {
    const [a, b] = [parts.get(from), parts.get(to)];
    if (!a || !b || a === b) continue;
    const [large, small] = a.boxes.length < b.boxes.length ? [b, a] : [a, b];
    large.boxes.push(...small.boxes);
    for (const { id } of small.boxes) parts.set(id, large);
  }
  for (const arrow of arrows) parts.get(arrow.from)?.arrows.push(arrow);
  return [...new Set(parts.values())].sort((a, b) => b.boxes.length - a.boxes.length);
}

/**
 * @param {Diagram} diagram
 * @param {"TB" | "LR"} rankdir
 */
function arrange({ boxes, arrows }, rankdir) {
  const graph = new Graph({ multigraph: true });
  const spacing = rankdir === "TB" ? { nodesep: 24, ranksep: 48 } : { nodesep: 12, ranksep: 64 };
  graph.setGraph({ rankdir, ...spacing, edgesep: 12, marginx: 4, marginy: 4 });
  for (const { id, title, note } of boxes) {
    const width = BOX.textX + Math.max(textWidth(title, "600 13px"), textWidth(note, "11px")) + BOX.padding;
    graph.setNode(key(id), { width: Math.max(BOX.minWidth, width), height: BOX.height });
  }
  for (const { from, to, kind } of arrows) if (from !== to) graph.setEdge(key(from), key(to), {}, kind);
  layout(graph);
  return graph;
}

/**
 * dagre keeps its nodes in plain objects, which already have a "constructor".
 * @param {string} id
 */
const key = (id) => `#${id}`;

/** @type {(kind: string, path: string, tip: Point, degrees: number) => SVGElement} */
function drawArrow(kind, path, tip, degrees) {
  const head = svg("path", {
    class: "head",
    d: HEADS[kind] ?? PLAIN_HEAD,
    transform: `translate(${tip.x} ${tip.y}) rotate(${degrees})`,
  });
  return svg("g", { "data-kind": kind }, svg("path", { class: "line", d: path }), head);
}

/**
 * Draws an arrow that leaves and enters its boxes squarely, and passes the ranks between them in the gaps that dagre left.
 * @param {ReturnType<typeof arrange>} graph
 * @param {Arrow} arrow
 */
function drawEdge(graph, { from, to, kind }) {
  const [source, target] = [graph.node(key(from)), graph.node(key(to))];
  if (from === to) {
    const [x, y] = [source.x + source.width / 2, source.y];
    return drawArrow(kind, `M${x} ${y - 10}c26 0 26 20 6 20`, { x: x + 1, y: y + 10 }, 180);
  }
  // From here on y runs across the ranks, and x along them.
  const { rankdir, ranksep } = graph.graph();
  const down = rankdir === "TB";
  /** @type {(point: Point) => Point} */
  const turn = ({ x, y }) => (down ? { x, y } : { x: y, y: x });
  /** @type {(x: number, y: number) => string} */
  const at = (x, y) => (down ? `${x} ${y}` : `${y} ${x}`);
  const sign = Math.sign(turn(target).y - turn(source).y);
  const parallel = graph.nodeEdges(key(from), key(to)) ?? [];
  const order = parallel.map(({ v, name }) => `${v} ${name}`).sort();
  const lane = 0.3 * ((order.indexOf(`${key(from)} ${kind}`) + 0.5) / order.length - 0.5);

  /** @type {(box: Place, towards: Point, side: number) => Point} */
  function port(box, towards, side) {
    const [centre, size] = [turn(box), turn({ x: box.width, y: box.height })];
    const lean = 0.34 * Math.tanh((towards.x - centre.x) / (1.5 * size.x));
    return { x: centre.x + (lean + lane) * size.x, y: centre.y + (side * size.y) / 2 };
  }

  /** @type {Point[]} */
  const bends = graph.edge(key(from), key(to), kind).points.slice(1, -1).map(turn);
  const gaps = bends.filter((_, i) => i % 2 === 1); // the others lie halfway between two ranks
  const middles = bends.filter((_, i) => i % 2 === 0);
  const [start, tip] = [port(source, gaps[0] ?? turn(target), sign), port(target, gaps.at(-1) ?? turn(source), -sign)];
  const [half, head] = [(sign * ranksep) / 2, sign * HEAD_LENGTH];
  const curves = middles.map(({ y }, i) => {
    const [before, after] = [(gaps[i - 1] ?? start).x, (gaps[i] ?? tip).x];
    return `L${at(before, y - half)}C${at(before, y)} ${at(after, y - head)} ${at(after, y + half - head)}`;
  });
  const path = `M${at(start.x, start.y)}${curves.join("")}L${at(tip.x, tip.y - head / 2)}`;
  return drawArrow(kind, path, turn(tip), (down ? 90 : 0) + (sign < 0 ? 180 : 0));
}

/** @type {(box: Box, place: Place) => SVGElement} */
function drawBox(box, { x, y, width, height }) {
  return svg(
    "a",
    {
      href: `#${box.id}`,
      "data-shape": box.shape,
      "data-outside": box.outside,
      "aria-label": `${box.title} ${box.note}`,
      transform: `translate(${x - width / 2} ${y - height / 2})`,
    },
    svg("title", {}, box.text || box.title),
    svg("rect", { width, height, rx: 9 }),
    svg("path", { d: ICONS[box.shape] ?? "", transform: `translate(${BOX.padding} 16)` }),
    svg("text", { x: BOX.textX, y: 21 }, box.title),
    " ",
    svg("text", { x: BOX.textX, y: 36, class: "note" }, box.note),
  );
}

/** @param {Diagram} part */
function drawPart(part) {
  let graph = arrange(part, part.boxes.length > CROWDED ? "LR" : "TB");
  if (graph.graph().rankdir === "TB" && graph.graph().width > PAGE_WIDTH) {
    const turned = arrange(part, "LR");
    if (turned.graph().width < graph.graph().width) graph = turned;
  }
  const arrows = part.arrows.map((arrow) => drawEdge(graph, arrow));
  const boxes = part.boxes.map((box) => drawBox(box, graph.node(key(box.id))));

  /** @param {string} [id] the box to show with its neighbours */
  function highlight(id) {
    const touches = (/** @type {Arrow} */ { from, to }) => from === id || to === id;
    const near = new Set([id, ...part.arrows.filter(touches).flatMap(({ from, to }) => [from, to])]);
    part.arrows.forEach((arrow, i) => arrows[i]?.classList.toggle("far", Boolean(id) && !touches(arrow)));
    part.boxes.forEach((box, i) => boxes[i]?.classList.toggle("far", Boolean(id) && !near.has(box.id)));
  }
  boxes.forEach((box, i) => {
    for (const event of ["pointerenter", "focus"]) box.addEventListener(event, () => highlight(part.boxes[i]?.id));
    for (const event of ["pointerleave", "blur"]) box.addEventListener(event, () => highlight());
  });
  const { width, height } = graph.graph();
  return svg("svg", { width, viewBox: `0 0 ${width} ${height}`, style: `--least: ${width * MIN_SCALE}px` }, ...arrows, ...boxes);
}

/** @param {Diagram} part */
function drawOrOffer(part) {
  if (part.boxes.length + part.arrows.length <= DRAWN_UNASKED) return drawPart(part);
  const button = document.createElement("button");
  button.textContent = `Draw ${part.boxes.length} connected boxes (this takes a while)`;
  button.addEventListener("click", () => button.replaceWith(drawPart(part)));
  return button;
}

/** @type {(figure: HTMLElement) => Diagram} */
const diagramOf = (figure) => JSON.parse(figure.dataset.diagram ?? "");

/** @param {Diagram} diagram */
function drawPicture(diagram) {
  const picture = document.createElement("div");
  picture.append(...connectedParts(diagram).map(drawOrOffer));
  return picture;
}

/** @param {HTMLElement} figure */
function drawFigure(figure) {
  const diagram = diagramOf(figure);
  const picture = drawPicture(diagram);
  for (const item of all("figcaption span", figure)) {
    item.prepend(
      svg(
        "svg",
        { width: 32, height: 12, "aria-hidden": true },
        drawArrow(item.dataset.kind ?? "", "M0 6h26", { x: 30, y: 6 }, 0),
      ),
    );
  }
  if (diagram.boxes.length > CROWDED) {
    figure.lastElementChild?.append(
      Object.assign(document.createElement("p"), {
        className: "hint",
        textContent: "Find a service to see only its neighbours.",
      }),
    );
  }
  figure.prepend(picture);
  figure.hidden = false;
  // The top left corner of a large picture is often empty.
  const [highest] = all("a", picture)
    .map((box) => box.getBoundingClientRect())
    .sort((a, b) => a.y - b.y);
  const frame = picture.getBoundingClientRect();
  if (highest) picture.scrollLeft = highest.x - frame.x - (frame.width - highest.width) / 2;
}

/**
 * Draws the services that a search has found with their neighbours, if they are few enough.
 * @param {Set<string>} found
 */
function drawMatches(found) {
  const [figure] = all(".matches");
  if (!figure) return;
  const whole = diagramOf(figure);
  const arrows = whole.arrows.filter(({ from, to }) => found.has(from) || found.has(to));
  const near = new Set([...found, ...arrows.flatMap(({ from, to }) => [from, to])]);
  const boxes = whole.boxes.filter(({ id }) => near.has(id)).map((box) => ({ ...box, outside: !found.has(box.id) }));
  figure.hidden = boxes.length === 0 || boxes.length > CROWDED;
  figure.replaceChildren(figure.hidden ? "" : drawPicture({ boxes, arrows }));
}

/** @param {string} query */
function filter(query) {
  const words = query.toLowerCase().split(/\s+/).filter(Boolean);
  const shown = new Set();
  for (const entry of all("article")) {
    const text = [...all("h3, .about > p, .attributes dd", entry), entry.parentElement?.querySelector("h2")?.firstChild]
      .map((part) => part?.textContent)
      .join(" ");
    entry.hidden = !words.every((word) => text.toLowerCase().includes(word));
    if (!entry.hidden) shown.add(entry.id);
  }
  for (const link of all("nav [data-shape]")) link.hidden = !shown.has(link.getAttribute("href")?.slice(1));
  for (const status of all("[role=status]")) status.textContent = shown.size === 0 ? `No service matches “${query}”.` : "";
  document.body.classList.toggle("filtered", words.length > 0);
  drawMatches(words.length > 0 ? shown : new Set());
}

const search = document.querySelector("input");
if (search) {
  search.hidden = false;
  search.addEventListener("input", () => filter(search.value));
  // The target of a link may be filtered out.
  document.addEventListener("click", ({ target }) => {
    if (!search.value || !(target instanceof Element && target.closest("a"))) return;
    search.value = "";
    filter("");
    location.hash = target.closest("a")?.getAttribute("href") ?? ""; // the link itself may be gone now
  });
}

await document.fonts.load(`13px ${fontFamily}`).catch(() => []); // without it, the fallback is measured
all("figure:not(.matches)").forEach(drawFigure);
document.querySelector(":target")?.scrollIntoView(); // the pictures have moved it

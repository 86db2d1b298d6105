// Reduces a large graph to a few boxes, each of which can be opened.

const MAX_BOXES = 40;
const MAX_FOLDS = 12;

/** @typedef {{name: string, services: Api["GraphService"][]}} Box one service, or a fold of several */

/**
 * Divides services by group, else by type, else by name.
 * @param {Api["GraphService"][]} services
 * @returns {Box[]}
 */
function divide(services) {
  if (services.length <= MAX_BOXES) return services.map((service) => ({ name: service.name, services: [service] }));
  /** @type {((service: Api["GraphService"]) => string)[]} */
  const criteria = [
    ({ group }) => group?.split("/")[0] ?? "no group",
    ({ group }) => group ?? "no group",
    ({ type, shown_type }) => shown_type ?? type,
  ];
  for (const criterion of criteria) {
    const folds = Map.groupBy(services, criterion);
    if (folds.size > 1 && folds.size <= MAX_BOXES) return [...folds].map(([name, members]) => ({ name, services: members }));
  }
  const size = Math.max(MAX_BOXES / 2, Math.ceil(services.length / MAX_FOLDS));
  const runs = Map.groupBy(services, (_, i) => Math.floor(i / size));
  return [...runs.values()].map((run) => ({ name: `${run[0]?.name} – ${run.at(-1)?.name}`, services: run }));
}

/**
 * Returns the boxes to draw, and the edges between them by index.
 * @param {Api["GraphService"][]} services @param {Api["GraphEdge"][]} edges
 * @param {string[]} opened names of folds, the outermost first
 */
export function fold(services, edges, opened) {
  let boxes = divide(services);
  for (const name of opened) {
    const inner = boxes.find((box) => box.name === name);
    if (inner) boxes = divide(inner.services);
  }
  const boxOf = new Map(boxes.flatMap((box, i) => box.services.map(({ name }) => [name, i])));
  /** @type {Map<string, {from: number, to: number, kind: string}>} */
  const links = new Map();
  for (const edge of edges) {
    const [from, to] = [boxOf.get(edge.from), boxOf.get(edge.to)];
    if (from === undefined || to === undefined || from === to) continue;
    if (!links.has(`${from} ${to}`) || edge.kind === "depends_on") links.set(`${from} ${to}`, { from, to, kind: edge.kind });
  }
  return { boxes, links: [...links.values()] };
}

/**
 * Returns the chosen services, and those that are one edge away.
 * @param {Api["Graph"]} graph @param {(service: Api["GraphService"]) => boolean} isChosen
 */
export function neighbourhood({ services, edges }, isChosen) {
  const chosen = new Set(services.filter(isChosen).map(({ name }) => name));
  const near = new Set(edges.flatMap(({ from, to }) => (chosen.has(from) || chosen.has(to) ? [from, to] : [])));
  return services.filter(({ name }) => chosen.has(name) || near.has(name));
}

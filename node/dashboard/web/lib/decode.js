/** Fields in which the API may send null for an empty list. The generated types rely on decode to replace it. */
export const LISTS = new Set(
  `alerts attributes backends certificates changes edges entries holders hosts instances members nodes paths plans
  problems reasons receivers remotes series services silences steps systems times upstreams urls warnings`.split(/\s+/),
);

/**
 * Faster than a reviver of JSON.parse.
 * @param {Record<string, any>} object
 */
function fillLists(object) {
  for (const key in object) {
    if (object[key] === null && LISTS.has(key)) object[key] = [];
    else if (typeof object[key] === "object") fillLists(object[key]);
  }
}

/** @param {string} json */
export function decode(json) {
  const value = JSON.parse(json);
  fillLists(value);
  return value;
}

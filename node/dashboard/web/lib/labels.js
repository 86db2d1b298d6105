// The words of a Compose file for the services that the cluster makes of its volumes and mounts, such as "volume db_data".
// Requests, links and commands keep the service's name.

/** @type {Map<string, Api["Status"]["labels"]>} */
let bySystem = new Map();

/** The shell calls this before it draws a view, so that no component needs the overview just for a name. @param {Api["Status"][]} systems */
export function rememberLabels(systems) {
  bySystem = new Map(systems.map(({ system, labels }) => [system, labels]));
}

/** @param {string} system @param {string} service */
export function serviceLabel(system, service) {
  const labels = bySystem.get(system) ?? {};
  return (Object.hasOwn(labels, service) && labels[service]) || service;
}

// The words of a Compose file for the services that the cluster makes of its volumes and mounts, such as "volume db_data".
// Requests and links keep the service's name.

/** @type {Map<string, Pick<Api["Status"], "labels" | "names" | "compose">>} */
let bySystem = new Map();

/** The shell calls this before it draws a view, so that no component needs the overview just for a name. @param {Api["Status"][]} systems */
export function rememberLabels(systems) {
  bySystem = new Map(systems.map(({ system, labels, names, compose }) => [system, { labels, names, compose }]));
}

/** @param {string} system @param {string} service */
export function serviceLabel(system, service) {
  const labels = bySystem.get(system)?.labels ?? {};
  return (Object.hasOwn(labels, service) && labels[service]) || service;
}

/** A service as the argument of a command. @param {string} system @param {string} service */
export function serviceArgument(system, service) {
  const names = bySystem.get(system)?.names ?? {};
  const name = (Object.hasOwn(names, service) && names[service]) || service;
  return /^[\w./:=,+@-]+$/.test(name) ? name : `'${name.replaceAll("'", "'\\''")}'`;
}

/** The form of a piece of advice that fits a system's files. @param {string} system @param {string} compose @param {string} hcl */
export const inLanguage = (system, compose, hcl) => (bySystem.get(system)?.compose ? compose : hcl);

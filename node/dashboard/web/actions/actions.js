// The changes that the dashboard can make. An action yields a plan, and only that plan can be carried out.
import { perform, post } from "../lib/api.js";
import { bytes, command } from "../lib/format.js";
import { serviceArgument, serviceLabel } from "../lib/labels.js";
import { serviceLink } from "../lib/router.js";

/** @typedef {{instances: number, checked: boolean}} Choices what the user has entered in the dialog; 0 is no valid number */
/** @typedef {{of: "Containers" | "Instances" | "Nodes", present: number}} Count */

/**
 * @typedef {object} Action
 * @property {string} verb
 * @property {string} title
 * @property {IconName} icon
 * @property {"deployer" | "admin"} role the least that may do it
 * @property {string} [system] if the plan is refused during an outage of this system, the dialog shows the remedies
 * @property {boolean} [endsOutage] it is such a remedy itself
 * @property {boolean} [followsCluster] the dialog keeps the plan current, and stays open with the result and the system's condition
 * @property {boolean} [dangerous]
 * @property {Count} [count] if set, the dialog asks for this number
 * @property {string} [checkbox] if set, the dialog has a checkbox with this label
 * @property {string} [resultLink] the view to open once the action has succeeded
 * @property {(choices: Choices) => string} command that does the same
 * @property {(choices: Choices) => Promise<Proposal>} plan
 */

/**
 * run returns what to tell the user. It is offered again after its answer was lost only if isRepeatable says that this does no harm.
 * @typedef {Api["ActionPlan"] & {run?: () => Promise<string>, isRepeatable?: boolean}} Proposal
 */

/** @param {RequestBody<"/v1/plan">} request @param {string} summary @returns {Promise<Proposal>} */
async function generation(request, summary) {
  const plan = await post("/v1/plan", request);
  const proposal = crypto.randomUUID(); // the same in a retry, which then cannot deploy twice
  async function run() {
    const reply = await post("/v1/deploy", { ...request, base: plan.base, digest: plan.digest, proposal });
    return reply.unchanged ? "Nothing had to change." : `Generation ${reply.generation} of ${reply.system} was accepted.`;
  }
  return {
    steps: [],
    warnings: [],
    plans: [plan],
    ...(plan.settled ? { summary: "Nothing would change." } : { summary, run, isRepeatable: true }),
  };
}

/** @param {string} system @param {string} service @returns {Action} */
export const restart = (system, service) => ({
  verb: "Restart",
  title: `Restart ${serviceLabel(system, service)}`,
  icon: "rotate-cw",
  role: "deployer",
  system,
  command: () => command(`restart ${serviceArgument(system, service)}`, system),
  plan: () =>
    generation(
      { system, kind: "restart", services: [service] },
      "Where possible, a new instance is healthy before the old one stops.",
    ),
});

/** @param {string} system @param {string} service @returns {Action} */
export const start = (system, service) => ({
  verb: "Start",
  title: `Start ${serviceLabel(system, service)}`,
  icon: "play",
  role: "deployer",
  system,
  command: () => command(`start ${serviceArgument(system, service)}`, system),
  plan: () => generation({ system, kind: "start", services: [service] }, "The services that this service depends on start too."),
});

/** @param {string} system @param {string} service @returns {Action} */
export const stop = (system, service) => ({
  verb: "Stop",
  title: `Stop ${serviceLabel(system, service)}`,
  icon: "power",
  role: "deployer",
  system,
  dangerous: true,
  command: () => command(`stop ${serviceArgument(system, service)}`, system),
  plan: () =>
    generation(
      { system, kind: "stop", services: [service] },
      "The service and the services that depend on it stay stopped until somebody starts them. The service's data is kept.",
    ),
});

/** @param {string} system @param {string} job @returns {Action} */
export const runJob = (system, job) => ({
  verb: "Run",
  title: `Run ${job}`,
  icon: "play",
  role: "deployer",
  system,
  resultLink: serviceLink(system, job, "logs"),
  command: () => command(`run ${job}`, system),
  async plan() {
    const { run, ...plan } = await generation({ system, kind: "run", services: [job] }, "The job runs once, now.");
    const steps = plan.plans.flatMap(({ changes }) =>
      changes
        .filter(({ service, action }) => service === job && action !== "stop")
        .map(({ node }) => `${job} starts on ${node}.`),
    );
    return {
      summary: plan.summary,
      steps: [...steps, "This page shows the job's output and result."],
      warnings: plan.plans.flatMap(({ warnings = [] }) => warnings),
      plans: [], // they call the run a restart
      run: run && (() => run().then(() => `${job} was started.`)),
    };
  },
});

/**
 * Switches the maintenance page.
 * @param {string} system @param {boolean} on @param {string[]} urls whose visitors are affected
 * @param {string} [host] that stands for one ingress; without it, all ingresses of the system are switched
 * @returns {Action}
 */
export const maintenance = (system, on, urls, host) => ({
  verb: on ? "Begin maintenance" : "End maintenance",
  title: `${on ? "Begin" : "End"} maintenance of ${host ?? system}`,
  icon: on ? "circle-pause" : "play",
  role: "deployer",
  dangerous: on,
  command: () => command(`ingress maintenance ${on ? "on" : "off"}${host ? ` ${host}` : ""}`, system),
  plan: async () => ({
    summary: on
      ? "The services keep running. The maintenance page stays until you end the maintenance, even after a deployment."
      : "No service restarts.",
    steps: urls.map((url) => `Clients of ${url} ${on ? "see the maintenance page" : "reach the site again"}.`),
    warnings: [],
    plans: [],
    isRepeatable: true,
    async run() {
      await post("/v1/ingress/maintenance", { system, on, hosts: host ? [host] : [] });
      return on ? "Clients see the maintenance page." : "The maintenance has ended.";
    },
  }),
});

/** @param {string} system @param {string} service @param {Count} count @returns {Action} */
export const scale = (system, service, count) => ({
  verb: "Scale",
  title: `Scale ${service}`,
  icon: "scaling",
  role: "deployer",
  system,
  count,
  command: ({ instances }) => command(`scale ${serviceArgument(system, service)} ${instances || "NUMBER"}`, system),
  plan: async ({ instances }) =>
    instances > 0
      ? generation(
          { system, kind: "scale", services: [service], instances },
          `The number of ${count.of.toLowerCase()} stays ${instances} until the service is deployed again.`,
        )
      : { summary: "Enter a whole number of at least 1.", steps: [], warnings: [], plans: [] },
});

/** @param {string} system @param {number} to a generation; 0 is the deployment before @returns {Action} */
export const rollback = (system, to = 0) => ({
  verb: to ? "Roll back to this" : "Roll back",
  title: `Roll ${system} back${to ? ` to generation ${to}` : ""}`,
  icon: "undo-2",
  role: "deployer",
  system,
  checkbox: "Keep the current values of secrets, because a password was changed on purpose",
  command: ({ checked }) => command(`rollback${to ? ` --to ${to}` : ""}${checked ? " --keep-secrets" : ""}`, system),
  plan: ({ checked }) =>
    generation(
      { system, kind: "rollback", to, keep_secrets: checked || undefined }, // an earlier release does not know the field
      "The earlier configuration is deployed again. Data is not rolled back.",
    ),
});

/** @param {string} node @param {boolean} undo @returns {Action} */
export const drain = (node, undo) => ({
  verb: undo ? "End drain" : "Drain",
  title: undo ? `End the drain of ${node}` : `Drain ${node}`,
  icon: undo ? "play" : "arrow-down-to-line",
  role: "admin",
  command: () => `isonomia drain ${node}${undo ? " --undo" : ""}`,
  plan: async () => ({
    ...(await post("/v1/drain/plan", { node, undo })),
    isRepeatable: true,
    async run() {
      await post("/v1/drain", { node, undo });
      return undo ? `${node} accepts services again.` : `${node} is being drained.`;
    },
  }),
});

/** @param {string} system @param {string} service @returns {Action} */
export const snapshot = (system, service) => ({
  verb: "Snapshot",
  title: `Take a snapshot of ${serviceLabel(system, service)}`,
  icon: "camera",
  role: "deployer",
  system,
  command: () => command(`snapshot ${serviceArgument(system, service)}`, system),
  plan: async () => ({
    ...(await post("/v1/snapshots/plan", { system, service })),
    async run() {
      const taken = await perform("/v1/snapshots", { system, service });
      const news = taken.new
        ? `Took snapshot ${taken.generation} of ${serviceLabel(system, service)}, ${bytes(taken.size)}.`
        : `${serviceLabel(system, service)} has not changed since snapshot ${taken.generation}.`;
      return news + remark("Left out", taken.left_out?.join(", "));
    },
  }),
});

/** @param {Api["Snapshot"]} from @returns {Action} */
export const restore = ({ system, service, generation }) => ({
  verb: "Restore",
  title: `Replace the data of ${serviceLabel(system, service)}`,
  icon: "undo-2",
  role: "deployer",
  system,
  dangerous: true,
  command: () => command(`restore ${serviceArgument(system, service)}@${generation}`, system),
  plan: async () => ({
    ...(await post("/v1/restore/plan", { system, service, generation })),
    async run() {
      const { safety, set_aside, omitted } = await perform("/v1/restore", { system, service, generation });
      return (
        `Restored ${serviceLabel(system, service)} from snapshot ${generation}.` +
        remark("Snapshot of the replaced data", safety) +
        remark("Set aside", set_aside) +
        remark("Omitted", omitted)
      );
    },
  }),
});

/** @param {string} name @param {string | number | undefined} value */
const remark = (name, value) => (value ? ` ${name}: ${value}.` : "");

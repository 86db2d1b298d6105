// The actions that let data continue on another node.
import { get, perform, performAll, post } from "../lib/api.js";
import { command, duration, listed } from "../lib/format.js";
import { serviceArgument, serviceLabel } from "../lib/labels.js";
import { now } from "../lib/live.js";

/** @import { Action, Proposal } from "./actions.js" */

/** @typedef {{request: RequestBody<"/v1/restore">, plan: Api["ActionPlan"]}} PlannedRestore */

/** @param {Api["ActionPlan"]} plan */
function sourceOfData({ summary, at }) {
  const age = at ? ` (${duration(Math.max(1, (now.value - Date.parse(at)) / 1000))} old)` : "";
  return `${summary}${age}.`;
}

/**
 * The volumes of one mirror share a promotion, which must be requested only once.
 * @param {PlannedRestore[]} restores
 */
function withoutRepeats(restores) {
  /** @param {PlannedRestore} restore */
  const identity = ({ request, plan }) => (plan.promotion ? plan.summary : request.service);
  return [...new Map(restores.map((restore) => [identity(restore), restore])).values()];
}

/** @param {string} system @param {Api["Restored"][]} results */
function takeOverReport(system, results) {
  const unreachable = [...new Set(results.flatMap(({ may_run_on }) => may_run_on ?? []))];
  const caution =
    unreachable.length > 0 ? ` Switch ${listed(unreachable)} off if you can: the services may still run there.` : "";
  const destination = results.at(-1)?.destination ?? `The page of ${system} shows where its services continue.`;
  return `Took over ${listed(results.map(({ service }) => serviceLabel(system, service)))}. ${destination}${caution}`;
}

/**
 * Returns those of the services whose data are still out of reach. Their node may be back, or somebody else may have been quicker.
 * @param {string} system @param {string[]} services
 */
async function stillStranded(system, services) {
  const { instances, remedies = [] } = await get("/v1/status", { system });
  return services.filter(
    (name) =>
      instances.some(({ service, stranded }) => service === name && stranded) ||
      remedies.some((remedy) => remedy.action !== "start_node" && remedy.services.includes(name)),
  );
}

/** @param {string} system @param {RequestBody<"/v1/restore">[]} requests @returns {Promise<Proposal>} */
async function planTakeOver(system, requests) {
  if (requests.length === 0) {
    const summary = "There is nothing left to take over: the node is back, or the data has already moved to another node.";
    return { summary, steps: [], warnings: [], plans: [] };
  }
  const restores = withoutRepeats(
    await Promise.all(requests.map(async (request) => ({ request, plan: await post("/v1/restore/plan", request) }))),
  );
  const plans = restores.map(({ plan }) => plan);
  async function run() {
    // With "planned", the server refuses a copy that is older than the one shown here.
    const bodies = restores.map(({ request, plan }) => ({
      ...request,
      planned: { generation: plan.generation, promotion: plan.promotion },
    }));
    return takeOverReport(system, await performAll("/v1/restore", bodies));
  }
  return {
    summary: plans.map(sourceOfData).join("\n"),
    steps: [...plans.flatMap(({ steps }) => steps), "The services that use this data start again."],
    warnings: plans.flatMap(({ warnings }) => warnings),
    // Each forecast assumes that the other data stay where they are, so only a single one is true.
    plans: plans.length === 1 ? plans.flatMap((plan) => plan.plans) : [],
    run,
  };
}

/**
 * @param {string} system @param {string[]} services whose data are out of reach
 * @param {string} hint the command that does the same
 * @param {number} generation of the snapshot; 0 is the best copy
 * @returns {Action}
 */
export const takeOver = (system, services, hint, generation = 0) => ({
  verb: "Take over",
  title: `Take over ${listed(services.map((service) => serviceLabel(system, service)))} of ${system}`,
  icon: "arrow-right",
  role: "deployer",
  system,
  dangerous: true,
  endsOutage: generation === 0,
  followsCluster: true,
  checkbox: "The old machine is switched off, so do not wait for its services to stop",
  command: ({ checked }) => (checked ? hint.replaceAll("--take-over", "--take-over --force") : hint),
  plan: async ({ checked: force }) =>
    planTakeOver(
      system,
      (await stillStranded(system, services)).map((service) => ({ system, service, generation, take_over: true, force })),
    ),
});

/** @param {string} system @param {string} service @param {number} generation of the snapshot; 0 is the best copy */
export function takeOverService(system, service, generation = 0) {
  const source = serviceArgument(system, service) + (generation ? `@${generation}` : "");
  return takeOver(system, [service], command(`restore ${source} --take-over`, system), generation);
}

/** @param {Api["Replica"]} replica @returns {Action} */
export const promote = ({ system, service, node }) => ({
  verb: "Promote",
  title: `Make ${node} the primary of ${serviceLabel(system, service)}`,
  icon: "arrow-right",
  role: "deployer",
  system,
  dangerous: true,
  command: () => command(`promote ${serviceArgument(system, service)} --to ${node}`, system),
  async plan() {
    const plan = await post("/v1/promote/plan", { system, service, to: node });
    async function run() {
      const done = await perform("/v1/promote", { system, service, to: node, accept_loss: plan.promotion?.unproven });
      const caution = done.may_run_on ? ` Switch ${done.may_run_on} off if you can: the old primary may still run there.` : "";
      return `The primary of ${serviceLabel(system, service)} is on ${done.promotion.node}.${caution}`;
    }
    return { ...plan, run };
  },
});

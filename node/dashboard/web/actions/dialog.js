// Shows an action's plan, and carries it out.
import { planDetails } from "../components/changes.js";
import { failure, loaded } from "../components/page.js";
import { remedyList } from "../components/remedies.js";
import { badge, notice } from "../components/status.js";
import { commandLine, link } from "../components/text.js";
import { announce } from "../components/toast.js";
import { h, html, useLayoutEffect, useState } from "../lib/html.js";
import { revision } from "../lib/live.js";
import { settle, useAnswer, useQuery } from "../lib/query.js";
import { systemLink } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { pending } from "./button.js";

/** @import { Action, Choices, Proposal } from "./actions.js" */

/** @param {Api["ActionPlan"]} plan @param {string} title */
const planView = ({ summary, steps, plans, warnings }, title) => html`
  ${summary !== title && html`<p class="plan-summary">${summary}</p>`}
  ${
    steps.length > 0 && html`<ol class="steps">${steps.map((step) => html`<li>${step}</li>`)}</ol>`
  }${planDetails(plans, warnings)}
`;

/** The way on after a refusal: an outage is the likely reason for it. @param {{action: Action}} props */
function Remedies({ action }) {
  const systems = useQuery("/v1/systems").data?.systems ?? [];
  return !action.endsOutage && remedyList(systems.filter(({ system }) => system === action.system));
}

/**
 * A refused plan is requested again whenever the cluster changes, because many refusals pass: a node that has only just gone
 * down, a deployment under way. An accepted plan stays as the user has read it, until round changes, unless the action follows the cluster.
 * @param {Action} action @param {Choices} choices @param {number} round @param {boolean} isConfirmed nothing is asked any more
 * @returns {Result<Proposal>}
 */
function usePlan(action, choices, round, isConfirmed) {
  const current = useStore(revision);
  const inputs = JSON.stringify([choices, round]);
  const [asked, setAsked] = useState({ revision: current, inputs, previous: /** @type {Result<Proposal>} */ ({}) });
  const plan = useAnswer(() => action.plan(choices), `${inputs} ${asked.revision}`);
  const asksAgain = !isConfirmed && Boolean(plan.error ?? (action.followsCluster && plan.data));
  useLayoutEffect(() => {
    if (asksAgain && asked.revision !== current) setAsked({ revision: current, inputs, previous: plan });
  }, [asksAgain, current]);
  const isWaiting = !plan.data && !plan.error;
  return isWaiting && asked.inputs === inputs ? asked.previous : plan;
}

/** @param {{system: string}} props */
function SystemCondition({ system }) {
  const status = useQuery("/v1/systems").data?.systems.find((each) => each.system === system);
  return (
    status &&
    html`<p class="row wrap system-condition">${link(systemLink(system), system)}${badge(status.condition)}${status.summary}</p>`
  );
}

/** The node may have carried the action out. A second restore, for example, would undo what was written since the first. */
const lostAnswer = () => html`
  <div role="alert">
    ${notice("warning", [
      html`<p><strong>The answer was lost, so the action may have been carried out, or may still be running.</strong></p>`,
      html`<p class="small">Look at ${link("#/events", "the events")} before you start it again.</p>`,
    ])}
  </div>
`;

/** The end of a dialog that has nothing more to offer. @param {Action} action @param {Markup} outcome @param {() => void} close */
const conclusion = (action, outcome, close) => html`
  <div class="dialog-body stack">
    <h2>${action.title}</h2>
    ${outcome}${action.system && h(SystemCondition, { system: action.system })}
  </div>
  <div class="dialog-footer row">
    <button type="button" class="button" ref=${focus} onClick=${close}>Close</button>
  </div>
`;

/** @param {HTMLElement | null} element */
const focus = (element) => void element?.focus();

/** @param {Result<Proposal>} plan @param {boolean} busy */
function footnote(plan, busy) {
  if (busy) return "The operation continues if you close the dialog.";
  return plan.error ? "The plan is checked again when the cluster changes." : "Recorded in the audit log.";
}

/** @param {{action: Action, close: () => void}} props */
export function ActionForm({ action, close }) {
  const [instances, setInstances] = useState(String(action.count?.present ?? 0));
  const [checked, setChecked] = useState(false);
  const [round, setRound] = useState(0);
  const [attempt, setAttempt] = useState(/** @type {Result<string> & {busy?: Proposal}} */ ({}));
  const [outcome, setOutcome] = useState(/** @type {Markup} */ (null));
  const choices = { instances: /^\d+$/.test(instances) ? Number(instances) : 0, checked };
  const newest = usePlan(action, choices, round, Boolean(attempt.busy ?? outcome));
  const plan = attempt.busy ? { data: attempt.busy } : newest;
  const hasNothingToConfirm = Boolean(plan.error) || (plan.data && !plan.data.run);

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    if (!plan.data?.run || attempt.busy) return;
    setAttempt({ busy: plan.data });
    const { data = "", error } = await settle(plan.data.run());
    setAttempt({ error });
    const isLost = error?.code === "unreachable" && !plan.data.isRepeatable;
    if (pending.value !== action) {
      if (isLost) announce("warning", `${action.title}: the answer was lost. Look at the events before you start it again.`);
      else announce(error ? "failed" : "ok", error ? `${action.title}: ${error.message}` : data);
    } else if (isLost) setOutcome(lostAnswer());
    else if (error?.code === "stale") setRound(round + 1);
    else if (!error && action.followsCluster) setOutcome(html`<div role="status">${notice("ok", html`<p>${data}</p>`)}</div>`);
    else if (!error) {
      announce("ok", data);
      if (action.resultLink) location.hash = action.resultLink;
      close();
    }
  }

  if (outcome) return conclusion(action, outcome, close);
  if (action.followsCluster && plan.data && !plan.data.run) {
    return conclusion(action, html`<div role="status">${notice("info", html`<p>${plan.data.summary}</p>`)}</div>`, close);
  }

  /** @param {Typing} event */
  const type = (event) => setInstances(event.currentTarget.value);
  const confirmButton = html`
    <button class="button ${action.dangerous ? "danger" : "primary"}" disabled=${!plan.data?.run || Boolean(attempt.busy)}>
      ${attempt.busy ? "Working…" : action.verb}
    </button>
  `;
  return html`
    <form onSubmit=${submit}>
      <div class="dialog-body stack">
        <h2 tabindex="-1" autofocus=${!action.count}>${action.title}</h2>
        ${
          action.count &&
          html`
            <label class="form-field">
              ${action.count.of}
              <input class="field" type="number" min="1" required autofocus value=${instances} onInput=${type} />
            </label>
          `
        }
        ${attempt.error && failure(attempt.error)}
        <div class="stack plan" aria-live="polite">${loaded(plan, (data) => planView(data, action.title))}</div>
        ${plan.error && h(Remedies, { action })}
        ${
          action.checkbox &&
          html`
            <label class="checkbox small">
              <input type="checkbox" checked=${checked} disabled=${Boolean(attempt.busy)} onChange=${() => setChecked(!checked)} />
              ${action.checkbox}
            </label>
          `
        }
        ${commandLine(action.command(choices))}
      </div>
      <div class="dialog-footer row">
        <span class="grow muted small">${footnote(plan, Boolean(attempt.busy))}</span>
        <button type="button" class="button" onClick=${close}>${attempt.busy || hasNothingToConfirm ? "Close" : "Cancel"}</button>
        ${!hasNothingToConfirm && confirmButton}
      </div>
    </form>
  `;
}

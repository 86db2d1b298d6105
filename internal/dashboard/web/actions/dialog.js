// Shows an action's plan, and carries it out.
import { planDetails } from "../components/changes.js";
import { failure, loaded } from "../components/page.js";
import { commandLine } from "../components/text.js";
import { announce } from "../components/toast.js";
import { html, useState } from "../lib/html.js";
import { settle, useAnswer } from "../lib/query.js";
import { pending } from "./button.js";

/** @param {Api["ActionPlan"]} plan @param {string} title */
const planView = ({ summary, steps, plans, warnings }, title) => html`
  ${summary !== title && html`<p class="muted">${summary}</p>`}
  ${
    steps.length > 0 && html`<ol class="steps">${steps.map((step) => html`<li>${step}</li>`)}</ol>`
  }${planDetails(plans, warnings)}
`;

/** @param {{action: import("./actions.js").Action, close: () => void}} props */
export function ActionForm({ action, close }) {
  const [instances, setInstances] = useState(String(action.instances ?? 0));
  const [round, setRound] = useState(0);
  const [attempt, setAttempt] = useState(/** @type {Result<string> & {busy?: boolean}} */ ({}));
  const plan = useAnswer(() => action.plan(Math.trunc(Number(instances))), `${instances} ${round}`);

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    if (!plan.data?.run || attempt.busy) return;
    setAttempt({ busy: true });
    const { data = "", error } = await settle(plan.data.run());
    setAttempt({ error });
    if (!error) {
      announce("ok", data);
      close();
    } else if (pending.value !== action) announce("failed", `${action.title}: ${error.message}`);
    else if (error.code === "stale") setRound(round + 1);
  }

  /** @param {Typing} event */
  const type = (event) => setInstances(event.currentTarget.value);
  return html`
    <form onSubmit=${submit}>
      <div class="dialog-body stack">
        <h2 tabindex="-1" autofocus=${!action.instances}>${action.title}</h2>
        ${
          action.instances &&
          html`
            <label class="form-field">
              Instances
              <input class="field" type="number" min="1" required autofocus value=${instances} onInput=${type} />
            </label>
          `
        }
        ${attempt.error && failure(attempt.error)}
        <div class="stack plan" aria-live="polite">${loaded(plan, (data) => planView(data, action.title))}</div>
        ${commandLine(action.command(Number(instances)))}
      </div>
      <div class="dialog-footer row">
        <span class="grow muted small">
          ${attempt.busy ? "This goes on if you close the dialog." : "Recorded in the audit log."}
        </span>
        <button type="button" class="button" onClick=${close}>${attempt.busy ? "Close" : "Cancel"}</button>
        <button class="button ${action.dangerous ? "danger" : "primary"}" disabled=${!plan.data?.run || attempt.busy}>
          ${attempt.busy ? "Working…" : action.verb}
        </button>
      </div>
    </form>
  `;
}

import { icon } from "../components/icon.js";
import { announce } from "../components/toast.js";
import { h, html } from "../lib/html.js";
import { connection } from "../lib/live.js";
import { useQuery } from "../lib/query.js";
import { Store, useStore } from "../lib/store.js";

/** @import { Action } from "./actions.js" */

/** The action whose dialog is open. It does not change with the row from which it came. */
export const pending = new Store(/** @type {Action | null} */ (null));

/**
 * Says why the user cannot act, or returns "". This is a courtesy: the server decides.
 * @param {Action["role"]} needed
 */
export function useObstacle(needed) {
  const caller = useQuery("/v1/entrance").data?.caller;
  const { state } = useStore(connection);
  if (caller && !(needed === "admin" ? caller.may_operate : caller.may_deploy)) {
    return `This action needs the role ${needed}. Your role is ${caller.role}.`;
  }
  if (state === "offline") return "The server does not answer. If its machine is down, open the dashboard of another manager.";
  return state === "stale" ? "Nothing can be changed without a leader. The overview explains how to get a leader again." : "";
}

/** @typedef {Pick<Action, "verb" | "title" | "icon" | "role"> & {press: () => void, primary?: boolean}} ButtonProps */

/** @param {ButtonProps} props */
function GuardedButton({ verb, title, icon: shape, role, press, primary }) {
  const obstacle = useObstacle(role);
  // Not the attribute disabled: keyboards and fingers could then not ask for the reason.
  const click = () => (obstacle ? announce("info", obstacle) : press());
  const kind = primary && !obstacle ? "primary" : "";
  return html`
    <button class="button ${kind}" aria-disabled=${Boolean(obstacle)} title=${obstacle || title} onClick=${click}>
      ${icon(shape)}${verb}
    </button>
  `;
}

/** A button that explains itself instead of acting if the user may not use it now. @param {ButtonProps} props */
export const guardedButton = (props) => h(GuardedButton, props);

/** @param {Action} action @param {boolean} primary whether it is what the user should do next */
export const actionButton = (action, primary = false) => guardedButton({ ...action, primary, press: () => pending.set(action) });

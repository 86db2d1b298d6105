// The frame around the views: navigation, keys, dialogs and messages.
import { pending } from "../actions/button.js";
import { Dialog } from "../components/controls.js";
import { otherManagers } from "../components/managers.js";
import { loaded } from "../components/page.js";
import { notice } from "../components/status.js";
import { time } from "../components/text.js";
import { toast } from "../components/toast.js";
import { h, html, useEffect, useLayoutEffect, useState } from "../lib/html.js";
import { rememberLabels } from "../lib/labels.js";
import { connect, connection } from "../lib/live.js";
import { settle, useQuery } from "../lib/query.js";
import { route } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { Overview } from "../views/overview.js";
import { Sidebar } from "./sidebar.js";

const focusView = () => document.querySelector("main")?.focus({ preventScroll: true });

/** @param {() => void} jump */
function listenToKeys(jump) {
  /** @param {KeyboardEvent} event */
  function press(event) {
    const slash = event.key === "/" && !(event.target instanceof HTMLInputElement);
    if (pending.value || !(slash || (event.key === "k" && (event.ctrlKey || event.metaKey)))) return;
    event.preventDefault();
    const search = slash && document.querySelector("input[type=search]");
    if (search instanceof HTMLElement) search.focus();
    else jump();
  }
  addEventListener("keydown", press);
  return () => removeEventListener("keydown", press);
}

/** @param {string} state of the connection @param {boolean} failing whether the last query failed */
function staleReason(state, failing) {
  if (state === "stale") return "The node that answers is disconnected from the cluster's leader.";
  return state === "offline" || failing
    ? "The server does not answer. Reconnecting… If its machine is down, open the dashboard of another manager."
    : "";
}

/** @param {{stale: string}} props */
function Messages({ stale }) {
  const message = useStore(toast);
  const { state, asOf } = useStore(connection);
  const age = state !== "live" && asOf && html`<span aria-live="off">${[" Last current ", time(asOf), "."]}</span>`;
  const dismiss = html`<button class="link" onClick=${() => toast.set(null)}>Dismiss</button>`;
  return html`
    <div class="messages" role="status">
      ${message && notice(message.verdict, html`<div class="row"><p class="grow">${message.text}</p>${dismiss}</div>`)}
      ${stale && notice("stale", html`<p><strong>This data is stale.</strong>${[" ", stale, age]}</p>`)}
    </div>
  `;
}

/** @param {boolean} wanted */
function useDeferred(wanted) {
  const [result, setResult] = useState(/** @type {Result<typeof import("./deferred.js")>} */ ({}));
  useEffect(() => {
    if (wanted) settle(import("./deferred.js")).then(setResult);
  }, [wanted]);
  return result;
}

export function Shell() {
  const { path } = useStore(route);
  const overview = useQuery("/v1/systems");
  rememberLabels(overview.data?.systems ?? []);
  const deferred = useDeferred(path !== "/" || Boolean(overview.data));
  const { ActionForm, Palette } = deferred.data ?? {};
  const action = useStore(pending);
  const [jumping, setJumping] = useState(false);
  const stale = staleReason(useStore(connection).state, overview.error?.code === "unreachable");
  const jump = () => setJumping(true);
  useEffect(connect, []);
  useLayoutEffect(() => listenToKeys(jump), []);
  useLayoutEffect(() => {
    scrollTo(0, 0);
    pending.set(null);
    if (overview.data && !document.activeElement?.closest("main")) focusView();
  }, [path]);
  const view = loaded(overview, (data) =>
    path === "/" ? h(Overview, { overview: data }) : loaded(deferred, ({ viewAt }) => viewAt(path, data)),
  );
  const palette =
    jumping &&
    Palette &&
    h(Dialog, { label: "Jump to", onClose: () => setJumping(false), draw: (close) => h(Palette, { close }) });
  const confirmation =
    action &&
    ActionForm &&
    h(Dialog, {
      label: action.title,
      onClose: () => pending.set(null),
      draw: (close) => h(ActionForm, { key: action, action, close }),
    });
  return html`
    <div class="shell ${stale && "stale"}">
      <button class="button skip" onClick=${focusView}>Skip to the content</button>
      ${h(Sidebar, { overview: overview.data, path, jump })}
      <main tabindex="-1">${stale && path !== "/" && otherManagers(overview.data?.other_managers)}${view}</main>
      ${h(Messages, { stale: overview.data ? stale : "" })}
      ${palette}
      ${confirmation}
    </div>
  `;
}

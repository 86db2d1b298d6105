import { empty } from "./components/page.js";
import { h, html, useErrorBoundary } from "./lib/html.js";
import { token } from "./lib/session.js";
import { useStore } from "./lib/store.js";
import { Shell } from "./shell/shell.js";
import { SignIn } from "./shell/sign-in.js";
import { render } from "./third-party/preact.js";

const ADVICE = "The node may run a different release than the dashboard. Reload the page, or run this command in a terminal.";

function App() {
  const key = useStore(token); // nothing that one token has read is shown to the next
  const [error] = useErrorBoundary(reportError);
  if (error) {
    return html`<main>${empty("triangle-exclamation-point", "This page cannot be shown", ADVICE, "isonomia status --all")}</main>`;
  }
  return key ? h(Shell, { key }) : h(SignIn, null);
}

render(h(App, null), document.body.appendChild(document.createElement("div")));

import { h } from "./lib/html.js";
import { token } from "./lib/session.js";
import { useStore } from "./lib/store.js";
import { Shell } from "./shell/shell.js";
import { SignIn } from "./shell/sign-in.js";
import { render } from "./third-party/preact.js";

function App() {
  const key = useStore(token); // nothing that one token has read is shown to the next
  return key ? h(Shell, { key }) : h(SignIn, null);
}

render(h(App, null), document.body.appendChild(document.createElement("div")));

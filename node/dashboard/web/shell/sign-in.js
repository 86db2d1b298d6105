import { useTitle } from "../components/page.js";
import { notice } from "../components/status.js";
import { commandLine } from "../components/text.js";
import { get } from "../lib/api.js";
import { html, useState } from "../lib/html.js";
import { settle } from "../lib/query.js";
import { refusal, token } from "../lib/session.js";
import { useStore } from "../lib/store.js";

export function SignIn() {
  const [typed, setTyped] = useState("");
  const why = useStore(refusal);
  useTitle("Sign in");

  /** @param {Event} event */
  async function submit(event) {
    event.preventDefault();
    const candidate = encodeURI(typed.trim().replace(/^.*#token=/, "")); // a header takes only ASCII
    const { error } = await settle(get("/v1/version", {}, candidate));
    refusal.set(error?.message ?? "");
    if (!error) token.set(candidate);
  }

  /** @param {Typing} event */
  const type = (event) => setTyped(event.currentTarget.value);
  const [advice, command] =
    location.protocol === "https:"
      ? ["To create a token, run this on a manager or after isonomia login:", "isonomia api-token create NAME"]
      : ["Each start of this command prints a URL with a new token:", "isonomia ui"];
  return html`
    <main class="sign-in">
      <img src="mark.svg" alt="" width="44" height="44" />
      <h1>Sign in to Isonomia</h1>
      <form class="card padded stack" onSubmit=${submit}>
        <label class="form-field">
          Token
          <input class="field" type="password" autocomplete="off" required autofocus value=${typed} onInput=${type} />
        </label>
        <button class="button primary">Sign in</button>
        ${why && html`<div role="alert">${notice("warning", why)}</div>`}
      </form>
      <div class="stack">
        <p class="muted small">${advice}</p>
        ${commandLine(command)}
      </div>
    </main>
  `;
}

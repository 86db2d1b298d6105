import { icon } from "../components/icon.js";
import { bounded } from "../components/lists.js";
import { look, sign, status } from "../components/status.js";
import { tag } from "../components/text.js";
import { count } from "../lib/format.js";
import { h, html, useEffect, useState } from "../lib/html.js";
import { connection } from "../lib/live.js";
import { useQuery } from "../lib/query.js";
import { systemLink } from "../lib/router.js";
import { signOut } from "../lib/session.js";
import { useStore } from "../lib/store.js";
import { theme } from "../lib/theme.js";
import { urgentCauses } from "../views/overview.js";
import { PAGES } from "./pages.js";

/** @type {Record<string, [shape: IconName, next: string]>} */
const THEMES = { dark: ["moon", "light"], light: ["sun", ""] };

function Account() {
  const me = useQuery("/v1/entrance").data?.caller;
  const chosen = useStore(theme);
  const [shape, next] = THEMES[chosen] ?? ["monitor", "dark"];
  return html`
    <div class="account">
      <div class="row">
        <span class="grow muted">${status(useStore(connection).state)}</span>
        <button class="icon-button" title="Theme: ${chosen || "automatic"}" onClick=${() => theme.set(next)}>
          ${icon(shape)}
        </button>
      </div>
      <div class="row">
        <span class="grow row">
          ${me && html`<strong class="clip">${me.name}</strong>${tag(me.role)}`}
        </span>
        <button class="icon-button" title="Sign out" onClick=${() => signOut()}>${icon("log-out")}</button>
      </div>
    </div>
  `;
}

/** @param {{overview?: Api["Overview"], path: string, jump: () => void}} props */
export function Sidebar({ overview, path, jump }) {
  const [open, setOpen] = useState(false);
  useEffect(() => setOpen(false), [path]);
  const urgent = overview ? urgentCauses(overview) : [];
  const counter =
    urgent[0] && html`<span class="badge" data-tone=${look(urgent[0].severity).tone} title="Problems">${urgent.length}</span>`;
  const systems = overview?.systems ?? [];

  /** @param {string} href @param {IconName} shape @param {string} name @param {Markup} aside */
  const item = (href, shape, name, aside) => html`
    <a class="nav-link" href=${href} aria-current=${`#${path}/`.startsWith(`${href}/`) && "page"} onClick=${() => setOpen(false)}>
      ${icon(shape)}
      <span class="grow clip">${name}</span>
      ${aside}
    </a>
  `;

  const systemItems = bounded(systems, 20, (shown) =>
    shown.map(({ system, condition }) => item(systemLink(system), "boxes", system, condition !== "ready" && sign(condition))),
  );
  return html`
    <header class="sidebar" onKeyDown=${(/** @type {KeyboardEvent} */ { key }) => key === "Escape" && setOpen(false)}>
      <div class="sidebar-content ${open ? "open" : ""}">
        <div class="row">
          <a class="brand" href="#/">
            <img src="mark.svg" alt="" width="24" height="24" />
            Isonomia
          </a>
          ${
            urgent[0] &&
            html`
              <a class="badge problem-count" data-tone=${look(urgent[0].severity).tone} href="#/" onClick=${() => setOpen(false)}>
                ${sign(urgent[0].severity, "")}${count(urgent.length, "problem")}
              </a>
            `
          }
          <button class="icon-button menu-button" aria-label="Menu" aria-expanded=${open} onClick=${() => setOpen(!open)}>
            ${icon(open ? "x" : "menu")}
          </button>
        </div>
        <button class="button jump" onClick=${jump}>
          ${icon("search")}
          <span class="grow">Jump to…</span>
          <kbd>${navigator.userAgent.includes("Mac") ? "⌘ K" : "Ctrl K"}</kbd>
        </button>
        <nav aria-label="Main">
          ${PAGES.map((page) => item(`#/${page.path}`, page.icon, page.name, page.path === "" && counter))}
          ${systems.length > 0 && html`<p class="nav-heading">Systems</p>`}
          ${systemItems}
        </nav>
        ${h(Account, null)}
      </div>
    </header>
  `;
}

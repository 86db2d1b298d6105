import { persistent, Store } from "./store.js";

/** "light", "dark", or "" for that of the operating system. */
export const theme = persistent("theme");

/** Whether the page is dark now. A canvas does not follow the style sheets by itself. */
export const dark = new Store(false);

const prefersDark = matchMedia("(prefers-color-scheme: dark)");

function apply() {
  document.documentElement.style.colorScheme = theme.value;
  dark.set(theme.value ? theme.value === "dark" : prefersDark.matches);
}

theme.subscribe(apply);
prefersDark.addEventListener("change", apply);
apply();

import { html, useLayoutEffect, useRef, useState } from "../lib/html.js";
import { useParam } from "../lib/router.js";
import { icon } from "./icon.js";

const TYPING_MS = 150;

/**
 * Edits the parameter q of the view's link.
 * @param {{label: string}} props
 */
export function Search({ label }) {
  const [search, setSearch] = useParam("q");
  const [typed, setTyped] = useState(search);
  useLayoutEffect(() => setTyped(search), [search]);
  useLayoutEffect(() => {
    const timer = setTimeout(() => typed !== search && setSearch(typed), TYPING_MS);
    return () => clearTimeout(timer);
  }, [typed]);
  /** @param {Typing} event */
  const type = (event) => setTyped(event.currentTarget.value);
  return html`
    <label class="field search row">
      ${icon("search")}
      <input type="search" aria-label=${label} placeholder=${label} value=${typed} onInput=${type} />
      <kbd aria-hidden="true">/</kbd>
    </label>
  `;
}

/** @param {string} label @param {string[]} values @param {string} current @param {(value: string) => void} choose */
export function segmented(label, values, current, choose) {
  const buttons = values.map(
    (value) => html`<button aria-pressed=${value === current} onClick=${() => choose(value)}>${value}</button>`,
  );
  return html`<div class="segmented" role="group" aria-label=${label}>${buttons}</div>`;
}

/**
 * A modal dialog. The browser keeps the focus in it, closes it on Escape, and gives the focus back.
 * @param {{label: string, onClose: () => void, draw: (close: () => void) => Markup}} props
 */
export function Dialog({ label, onClose, draw }) {
  /** @type {Ref<HTMLDialogElement>} */
  const ref = useRef(null);
  useLayoutEffect(() => ref.current?.showModal(), []);
  return html`
    <dialog ref=${ref} aria-label=${label} closedby="any" onClose=${onClose}>${draw(() => ref.current?.close())}</dialog>
  `;
}

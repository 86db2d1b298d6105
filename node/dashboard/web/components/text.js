// Values in running text: times, links, commands and output.
import { moment, NONE, plain, relative } from "../lib/format.js";
import { h, html, useState } from "../lib/html.js";
import { serviceLabel } from "../lib/labels.js";
import { now } from "../lib/live.js";
import { nodeLink, serviceLink } from "../lib/router.js";
import { useStore } from "../lib/store.js";
import { icon } from "./icon.js";
import { announce } from "./toast.js";

const COPIED_MS = 1500;

/** @param {{at: string}} props */
const Time = ({ at }) => html`<time datetime=${at} title=${moment(at)}>${relative(Date.parse(at), useStore(now))}</time>`;

/** @param {Markup} content */
export const muted = (content) => html`<span class="muted">${content}</span>`;

/** @param {string} text */
export const tag = (text) => html`<span class="tag clip">${text}</span>`;

/** @param {string | null | undefined} at */
export const time = (at, absent = NONE) => (at && Date.parse(at) > 0 ? h(Time, { at }) : muted(absent));

/** @param {Markup[]} parts empty ones are left out */
export const dotted = (...parts) => parts.filter(Boolean).map((part, i) => [i > 0 && " · ", part]);

/** @param {string} href @param {string} text */
export const link = (href, text) => html`<a class="link" href=${href}>${text}</a>`;

/** @param {string} url of a published host, which may be a wildcard */
export const urlLink = (url) => (url.includes("*") ? url : link(url, url));

/** @param {string} node */
export const nodeName = (node) => html`<a class="strong" href=${nodeLink(node)}>${node}</a>`;

/** @param {{system: string, service: string}} of */
export const serviceName = ({ system, service }, tab = "") => html`
  <a class="strong" href=${serviceLink(system, service, tab)}>${muted(`${system} / `)}${serviceLabel(system, service)}</a>
`;

/** What follows the name of an instance with per_node. @param {number | undefined} index */
export const indexMark = (index) => index !== undefined && muted(`[${index}]`);

/** @param {{text: string, name?: string}} props name stands for a long text in the tooltip */
function CopyButton({ text, name = text }) {
  const [copied, setCopied] = useState(false);
  async function copy() {
    try {
      await navigator.clipboard.writeText(text);
      setCopied(true);
      setTimeout(() => setCopied(false), COPIED_MS);
    } catch {
      announce("warning", "The browser does not allow copying. Select the text instead.");
    }
  }
  return html`
    <button type="button" class="icon-button" title=${copied ? "Copied" : `Copy ${name}`} onClick=${copy}>
      ${icon(copied ? "check" : "copy")}
    </button>
  `;
}

/** @param {string} text @param {string} name */
export const copyButton = (text, name) => h(CopyButton, { text, name });

/** A browser would break a line after the dashes of an option. @param {string} text */
const wholeWords = (text) =>
  text.split(/( )/).map((word) => (word.includes("-") ? html`<span class="word">${word}</span>` : word));

/** @param {string} text */
export const copyable = (text) => html`<code>${wholeWords(text)}</code>${h(CopyButton, { text })}`;

/** @param {string} text */
export const commandLine = (text) => html`<div class="command">${icon("terminal")}${copyable(text)}</div>`;

/** @param {string} text */
export const output = (text) => html`<pre class="output" tabindex="0">${plain(text)}</pre>`;

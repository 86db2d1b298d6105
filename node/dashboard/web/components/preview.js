// What sets a preview apart from other systems: it is a copy of one, it expires, or both.
import { dayAndMinute } from "../lib/format.js";
import { html } from "../lib/html.js";
import { systemLink } from "../lib/router.js";
import { badge, notice } from "./status.js";
import { dotted, link, time } from "./text.js";

/** @param {Api["Preview"] | undefined} preview */
export const previewBadge = (preview) => preview && badge("info", "preview");

/** Has no link, because a card is one already. @param {Api["Preview"]} preview */
export const previewTerms = ({ copy_of, expires }) =>
  dotted(copy_of && `Copy of ${copy_of}`, expires ? [copy_of ? "expires " : "Expires ", time(expires)] : "does not expire");

/** @param {Api["Preview"]} preview */
export function previewNotice({ copy_of, expires }) {
  const source = copy_of && ["This is a copy of ", link(systemLink(copy_of), copy_of), ". "];
  const end = expires
    ? [`It is in no backup, and is removed with all its data on ${dayAndMinute(expires)} (`, time(expires), ")."]
    : "It does not expire.";
  return notice("info", html`<p>${source || "This system is temporary. "}${end}</p>`);
}

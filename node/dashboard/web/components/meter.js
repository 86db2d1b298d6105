// What a node uses, beside what is reserved.
import { bytes, NONE, rounded } from "../lib/format.js";
import { html } from "../lib/html.js";
import { muted } from "./text.js";

/** @param {number} part @param {number} whole */
export const widthOf = (part, whole) => ({ width: `${whole > 0 ? Math.min(100, (100 * part) / whole) : 0}%` });

/** @param {Api["NodeUsage"] | undefined} usage @param {keyof Api["Resources"]} resource */
export function meter(usage, resource) {
  const [used, reserved = 0] = [usage?.used[resource], usage?.reserved[resource]];
  const capacity = usage?.limit?.[resource] ?? usage?.capacity[resource] ?? 0;
  const [format, unit] = resource === "cpu" ? [rounded, " cores"] : [bytes, ""];
  const unreserved = used !== undefined && (resource === "disk" ? `${bytes(capacity - used)} free` : "None reserved");
  return html`
    <div class="meter" title=${usage?.missing}>
      <span>${used === undefined ? NONE : format(used)}${capacity > 0 && muted(` of ${format(capacity)}${unit}`)}</span>
      <span class="track">
        <span class="used" style=${widthOf(used ?? 0, capacity)}></span>
        ${reserved > 0 && html`<span class="reserved" style=${widthOf(reserved, capacity)}></span>`}
      </span>
      <span class="muted reservation">${reserved > 0 ? `${format(reserved)} reserved` : unreserved}</span>
    </div>
  `;
}

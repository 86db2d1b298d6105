// What takes the room on a node's disk. That means a look at every file, so it is measured only on request.
import { table } from "../components/lists.js";
import { widthOf } from "../components/meter.js";
import { loaded, section } from "../components/page.js";
import { muted } from "../components/text.js";
import { get } from "../lib/api.js";
import { bytes } from "../lib/format.js";
import { h, html, useState } from "../lib/html.js";
import { useAnswer, useQuery } from "../lib/query.js";

/** @param {Api["NodeDisk"]} disk */
function shares(disk) {
  if (disk.error) return muted(disk.error);
  const rows = [
    ...disk.services.map((each) => ({ what: `Data of ${each.system}/${each.label ?? each.service}`, size: each.bytes })),
    { what: "Snapshots, packages and images", size: disk.store },
    { what: "Unpacked packages and images", size: disk.unpacked },
    { what: "Logs", size: disk.logs },
    { what: "Dumps, builds and test restores", size: disk.temporary },
    { what: "The rest of the machine", size: disk.other },
  ].sort((a, b) => b.size - a.size);
  /** @param {{size: number}} row */
  const share = ({ size }) => html`
    <div class="meter">
      <span>${bytes(size)}</span>
      <span class="track"><span class="used" style=${widthOf(size, disk.size)}></span></span>
    </div>
  `;
  return [
    table(rows, [
      ["Taken by", ({ what }) => what],
      ["Share of the disk", share],
    ]),
    html`<p class="muted small">${bytes(disk.free)} are free. Snapshots leave ${bytes(disk.reserve)} free for the services.</p>`,
  ];
}

/** @param {{node: string}} props */
function Measured({ node }) {
  const answer = useAnswer(() => get("/v1/disks", { node }), node);
  return loaded(answer, (disks) => disks.map(shares));
}

/** @param {{node: string}} props */
export function DiskSection({ node }) {
  const [asked, setAsked] = useState("");
  if (useQuery("/v1/entrance").data?.caller?.may_operate === false) return null;
  const ask = html`<div><button type="button" class="link" onClick=${() => setAsked(node)}>Show what takes the room</button></div>`;
  return section("Disk", asked === node ? h(Measured, { node }) : ask);
}

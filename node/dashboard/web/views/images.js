// The image of each service of a system, and what its registry has. A registry is asked only when the button is pressed.
import { guardedButton } from "../actions/button.js";
import { table } from "../components/lists.js";
import { empty, failure, loaded, section } from "../components/page.js";
import { notice, status } from "../components/status.js";
import { commandLine, link, muted, time } from "../components/text.js";
import { post } from "../lib/api.js";
import { command, NONE } from "../lib/format.js";
import { html, useState } from "../lib/html.js";
import { settle, useQuery } from "../lib/query.js";
import { serviceLink } from "../lib/router.js";

const DIGEST_CHARACTERS = 12;

/** @param {string} digest */
const shortDigest = (digest) => digest.replace("sha256:", "").slice(0, DIGEST_CHARACTERS);

/** An answer belongs to the package that was deployed when the registry was asked. @param {Api["ServiceImage"]} image */
const identity = (image) => JSON.stringify([image.service, image.platform, image.name, image.package]);

/** @param {Api["ServiceImage"]} image */
const hasUpdate = ({ update }) => Boolean(update?.moved ?? update?.newer_tags);

/** @param {Api["ServiceImage"]} image */
function updateOf(image) {
  const { name, version, update } = image;
  if (!name) return muted("Not from a registry");
  if (!update) return muted("Not checked");
  const { moved, newer_tags: newerTags = [], error } = update;
  const movedTo = moved && (moved.version && moved.version !== version ? moved.version : shortDigest(moved.digest ?? ""));
  const findings = [
    movedTo && `The tag is now ${movedTo}.`,
    newerTags.length > 0 && `Newer tags: ${newerTags.join(", ")}.`,
    error,
  ];
  const note = html`<p class="muted note">${findings.filter(Boolean).join(" ")}</p>`;
  if (hasUpdate(image)) return [status("warning", "update available"), note];
  if (error) return [status("unknown"), note];
  const hasTag = /:[^/]*$/.test(name.split("@")[0] ?? "");
  return name.includes("@") && !hasTag ? muted("Pinned by digest") : status("ok", "up to date");
}

/** @param {string} system @param {Api["ServiceImage"][]} images */
function howToUpdate(system, images) {
  const moved = [...new Set(images.filter(({ update }) => update?.moved).map(({ service }) => service))];
  const advice = [
    moved.length > 0 && [
      html`<p class="small">To deploy the images that the tags now point to:</p>`,
      commandLine(command(`up --pull always ${moved.join(" ")}`, system)),
    ],
    images.some(({ update }) => update?.newer_tags) &&
      html`<p class="small">To change to a newer tag, write it into the Compose file, and run <code>isonomia up</code>.</p>`,
  ].filter(Boolean);
  return advice.length > 0 && notice("info", advice);
}

/** @param {string} system @param {Api["ServiceImage"][]} images */
function imageTable(system, images) {
  const hasSeveralPlatforms = new Set(images.map(({ platform }) => platform)).size > 1;
  const updatesFirst = images.toSorted((a, b) => Number(hasUpdate(b)) - Number(hasUpdate(a)));
  return table(updatesFirst, [
    [
      "Service",
      ({ service, platform }) => [link(serviceLink(system, service), service), hasSeveralPlatforms && muted(` ${platform}`)],
    ],
    ["Image", ({ name }) => (name ? html`<code>${name}</code>` : muted("Built, or from an archive")), "wide"],
    ["Version", ({ version }) => version ?? muted(NONE)],
    ["Digest", (image) => html`<code>${shortDigest(image.digest ?? image.package)}</code>`],
    ["Built", ({ created }) => time(created)],
    ["Update", updateOf],
  ]);
}

/** @param {{status: Api["Status"]}} props */
export function Images({ status: { system } }) {
  const [check, setCheck] = useState(/** @type {Result<Api["ServiceImage"][]> & {busy?: boolean}} */ ({}));
  async function askRegistries() {
    if (check.busy) return;
    setCheck({ busy: true });
    setCheck(await settle(post("/v1/images/check", { system })));
  }
  const updates = new Map(check.data?.map((image) => [identity(image), image.update]));
  const button = guardedButton({
    verb: check.busy ? "Checking…" : "Check for updates",
    title: "Ask the registries for newer images. Nothing is downloaded or changed.",
    icon: "search",
    role: "deployer",
    press: askRegistries,
  });
  return loaded(useQuery("/v1/images", { system }), (deployed) => {
    if (deployed.length === 0) return empty("box", "No images", "No service of this system runs a container image.");
    const images = deployed.map((image) => ({ ...image, update: updates.get(identity(image)) }));
    return section(
      "Images",
      [check.error && failure(check.error), howToUpdate(system, images), imageTable(system, images)],
      button,
    );
  });
}

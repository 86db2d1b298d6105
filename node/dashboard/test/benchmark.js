// Prints the median times of the first screen and of a change, as JSON. BenchmarkDashboard runs it.
import assert from "node:assert/strict";
import { cluster, launch, open } from "./browser.js";

const ROUNDS = 7;
const WINDOW_MS = 1500; // a new window keeps Chromium busy for a moment, which is not the page's time
const browser = await launch();
const [times, complaints] = [{}, []];
const record = (name, ms) => (times[name] ??= []).push(ms);

/** Returns the time of the frame after the first one in which an element has the text. */
const shown = (page, selector, text) =>
  page.evaluate(
    async ([selector, text]) => {
      const frame = () => new Promise(requestAnimationFrame);
      while (!document.querySelector(selector)?.textContent.includes(text)) await frame();
      await frame();
      return Date.now();
    },
    [selector, text],
  );

for (let round = 0; round < ROUNDS; round++) {
  const page = await open(browser, process.env.DASHBOARD, complaints, WINDOW_MS);
  record(
    "first-screen-ms",
    (await shown(page, ".system-card", "1,000 services")) - (await page.evaluate(() => performance.timeOrigin)),
  );

  const generation = JSON.parse(await cluster("status", "--json")).generation + 1;
  const [seen] = await Promise.all([shown(page, ".system-card", `generation ${generation}`), cluster("restart", "s1")]);
  const accepted = JSON.parse(await cluster("history", "--json")).find((entry) => entry.generation === generation).at;
  record("change-ms", seen - Date.parse(accepted));

  const asked = Date.now();
  await page.evaluate(() => (location.hash = "/systems/default"));
  record("graph-ms", (await shown(page, ".fold", "services")) - asked);
  await page.close();
}
await browser.close();
assert.deepEqual(complaints, []);
const median = (values) => values.toSorted((a, b) => a - b)[Math.floor(values.length / 2)];
console.log(JSON.stringify(Object.fromEntries(Object.entries(times).map(([name, values]) => [name, median(values)]))));

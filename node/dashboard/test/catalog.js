// The file of isonomia document, opened from disk. TestGraphAndDocument_Long runs this.
import assert from "node:assert/strict";
import { pathToFileURL } from "node:url";
import axe from "axe-core";
import { launch } from "./browser.js";

const { CATALOG, MARKUP } = process.env;
const complaints = [];
const browser = await launch();
const page = await browser.newPage();
page.setDefaultTimeout(120_000);
page.on("pageerror", (error) => complaints.push(error.message));
page.on("console", (message) => message.type() === "error" && complaints.push(message.text()));
await page.goto(pathToFileURL(CATALOG).href);

const boxes = async () => (await page.locator("figure:visible text:not(.note)").allTextContents()).sort();
const follow = async (name) => {
  await page.locator(`figure:visible a[href="#${name}"]`).click();
  await page.locator(`#${name}:target`).waitFor();
};

await follow("end");
assert.deepEqual(await boxes(), ["constructor", "end", "node"]);
assert.equal(await page.locator("figure > div [data-kind]").count(), 1);
assert.equal(await page.locator("#end .about > p").textContent(), MARKUP);

await page.getByRole("searchbox").fill("fileset");
assert.deepEqual(await page.locator("article:visible h3 a").allTextContents(), ["constructor"]);
assert.deepEqual(await boxes(), ["constructor", "end"]);
await follow("end");

await page.evaluate(axe.source);
for (const [colorScheme, width] of Object.entries({ dark: 375, light: 1280 })) {
  await page.emulateMedia({ colorScheme });
  await page.setViewportSize({ width, height: 800 });
  const { violations } = await page.evaluate(() => window.axe.run({ resultTypes: ["violations"], preload: false }));
  complaints.push(...violations.map(({ id, nodes }) => `${colorScheme}: ${id}: ${nodes[0].html}`));
  assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `wider than ${width} pixels`);
}
assert.deepEqual(complaints, []);
await browser.close();

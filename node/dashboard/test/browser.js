// Chromium, and the cluster that testcluster/dashboard_test.go has started.
import assert from "node:assert/strict";
import { setTimeout as sleep } from "node:timers/promises";
import axe from "axe-core";
import { chromium } from "playwright-core";

const PATIENCE_MS = 120_000; // a limit for broken pages, not an expectation

export const launch = () =>
  chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: [
      "--disable-gpu",
      "--disable-quic",
      "--no-first-run",
      "--disable-background-networking",
      "--disable-component-update",
      "--disable-sync",
      "--ignore-certificate-errors",
    ],
  });

/** Opens a page with an empty cache. Its errors, and its requests to other origins, are added to complaints. */
export async function open(browser, url, complaints, delay = 0, device = {}) {
  const context = await browser.newContext({
    viewport: { width: 1280, height: 800 },
    reducedMotion: "reduce",
    permissions: ["clipboard-read", "clipboard-write"],
    ...device,
  });
  context.setDefaultTimeout(PATIENCE_MS);
  const page = await context.newPage();
  page.on("pageerror", (error) => complaints.push(error.stack));
  page.on("console", (message) => message.type() === "error" && complaints.push(`${message.text()} ${message.location().url}`));
  page.on(
    "request",
    (request) => request.url().startsWith(new URL(url).origin) || complaints.push(`request to ${request.url()}`),
  );
  await page.waitForTimeout(delay);
  await page.goto(url);
  return page;
}

/** Has the Go test do something to the cluster, and returns what it says. */
export async function cluster(...words) {
  const response = await fetch(process.env.CLUSTER, { method: "POST", body: JSON.stringify(words) });
  const text = await response.text();
  assert.ok(response.ok, `${words.join(" ")}: ${text}`);
  return text.trim();
}

/** The page is live, and may change in the middle of a check. Only a failure that stays counts. */
export async function eventually(check, tries = 10) {
  try {
    await check();
  } catch (error) {
    if (tries === 1) throw error;
    await sleep(500);
    await eventually(check, tries - 1);
  }
}

/** Runs in the page. */
async function findings(width) {
  const { violations } = await window.axe.run({ resultTypes: ["violations"], preload: false });
  const found = violations
    .filter(({ impact }) => impact === "serious" || impact === "critical")
    .flatMap(({ id, nodes }) => nodes.map((node) => `${id}: ${node.html}: ${node.failureSummary}`));
  if (document.documentElement.scrollWidth > width) found.push(`wider than ${width} pixels`);
  return found;
}

/** Checks that the screen is accessible in a colour scheme, and fits a viewport. */
export async function inspectScreen(page, colorScheme, viewport) {
  if (!(await page.evaluate(() => "axe" in window))) await page.evaluate(axe.source);
  await page.emulateMedia({ colorScheme });
  await page.setViewportSize(viewport);
  await page.locator(".loading, .diagram:empty").first().waitFor({ state: "detached" });
  await eventually(async () => assert.deepEqual(await page.evaluate(findings, viewport.width), []));
}

/** Returns the function that runs a step. A step fails on any complaint that it does not expect. */
export const stepper = (browser, currentPage, complaints) =>
  async function step(name, run, expected = /^$/) {
    const began = Date.now();
    try {
      await run();
      assert.deepEqual(
        complaints.splice(0).filter((text) => !expected.test(text)),
        [],
      );
      console.log(`ok: ${name} (${Date.now() - began} ms)`);
    } catch (error) {
      const page = currentPage();
      console.log(`FAILED: ${name}, at ${page.url()}\n${await page.innerText("body")}\n${complaints.join("\n")}`);
      await browser.close();
      throw error;
    }
  };

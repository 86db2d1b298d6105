// Chromium, and the cluster that testcluster/dashboard_test.go has started.
import assert from "node:assert/strict";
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
export async function open(browser, url, complaints, delay = 0) {
  const page = await browser.newPage({
    viewport: { width: 1280, height: 800 },
    reducedMotion: "reduce",
    permissions: ["clipboard-read", "clipboard-write"],
  });
  page.setDefaultTimeout(PATIENCE_MS);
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

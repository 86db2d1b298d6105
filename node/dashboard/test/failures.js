// What has failed, or is refused, looks so. The steps build on each other. TestDashboardShowsFailures_Long runs this.
import assert from "node:assert/strict";
import { cluster, inspectScreen, launch, open, stepper } from "./browser.js";

const { DASHBOARD, HTTPS, SCREENSHOTS } = process.env;
const REFUSAL = /^Failed to load resource.*403/;
const complaints = [];
const browser = await launch();
let page = await open(browser, DASHBOARD, complaints);
const step = stepper(browser, () => page, complaints);

const visit = (path) => page.evaluate((hash) => void (location.hash = hash), path);
const see = (text, selector = "main") => page.locator(selector, { hasText: text }).first().waitFor();
const gone = (text, selector) => page.locator(selector, { hasText: text }).first().waitFor({ state: "detached" });
const cell = (heading) => `section[aria-label=Data] td[data-label="${heading}"]`;

/** Checks the screen on a phone and on a desktop. With SCREENSHOTS, it saves both pictures in that directory. */
async function inspect(name) {
  for (const [colorScheme, width] of Object.entries({ dark: 390, light: 1280 })) {
    await inspectScreen(page, colorScheme, { width, height: 844 });
    if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name}-${width}.png`, fullPage: true });
  }
}

await step("a restore that has failed is no longer proven", async () => {
  await visit("/backups");
  await see(/ago|just now/, cell("Proven off-site"));
  await see(/Yes.*Backup on remote far/s, cell("Survives its node"));
  await inspect("backups-proven");
  assert.match(await cluster("lose-packs"), /failed .* ago .*the restore failed\) +no\n/);
  await see("The restore failed", cell("Proven off-site"));
  await see("In doubt", cell("Off-site copy"));
  await see(/^\s*No/, cell("Survives its node"));
  await see("Drill failed", ".entry");
  await gone("In use", "td");
  await inspect("backups-failed");
  await cluster("backup", "remote", "remove", "far", "--yes");
  await see("Not proven", cell("Proven off-site"));
  await see("Nothing is backed up", ".notice");
});

await step("the audit log has the failure, with its cause and time", async () => {
  await visit("/audit");
  await see(/\d\d:\d\d:\d\d.*drill notes: failed: remote far: .*Failed/s, "tr");
  await inspect("audit");
  await page.getByRole("searchbox").fill("drill failed");
  await gone("deploy", "tr");
  await see("drill notes", "tr");
});

await step(
  "a limited token has no access to another system, and its refusals are kept apart",
  async () => {
    const { token } = JSON.parse(await cluster("api-token", "create", "guest", "--system", "shop", "--json"));
    await visit("/audit?show=Refused");
    const admin = page;
    await see("No refused request");
    page = await open(browser, `${HTTPS}/#token=${token}`, complaints);
    for (const path of ["", "/services/notes", "/services/notes/logs"]) {
      await visit(`/systems/default${path}`);
      await see("No access", ".empty");
    }
    await inspect("no-access");
    await page.evaluate(async (bearer) => {
      for (let i = 0; i < 5; i++) {
        await fetch("/v1/backup/status?system=default", { headers: { Authorization: `Bearer ${bearer}` } });
      }
    }, token);
    await page.close();
    page = admin;
    await see(/token:guest.*refused.*5 times/s, "tr");
    assert.equal(await page.locator("tbody tr").count(), 1);
    await inspect("audit-refused");
    await page.getByRole("button", { name: "Allowed" }).click();
    await see(/token:guest.*sign in with an API token/s, "tr");
    await gone("refused", "tr");
  },
  REFUSAL,
);

await step(
  "a refused page does not ask again",
  async () => {
    let asked = 0;
    await page.route(/v1\/(events|backup\/status)/, (route) => {
      asked++;
      return route.fulfill({ status: 403, json: { code: "denied", message: "refused: for this test" } });
    });
    await page.clock.install();
    for (const path of ["/events", "/backups"]) {
      await visit(path);
      await see(path === "/events" ? "Events" : "Backups", "h1");
      await see("for this test", "[role=alert]");
      const before = asked;
      await page.clock.runFor(5000);
      await page.evaluate(() => fetch("/mark.svg")); // comes after any request that the timers have caused
      assert.equal(asked, before);
    }
  },
  REFUSAL,
);

await browser.close();

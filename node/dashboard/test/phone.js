// The actions of a person on call, on a phone. The steps build on each other. TestDashboardEndsAnOutage_Long runs this.
import assert from "node:assert/strict";
import { cluster, inspectScreen, launch, open, stepper } from "./browser.js";

const { DASHBOARD, HTTPS, DATA_NODE, SCREENSHOTS } = process.env;
const PHONE = { viewport: { width: 390, height: 844 }, hasTouch: true, isMobile: true };
const REFUSED_PLAN = /^Failed to load resource.*restore\/plan/;
const complaints = [];
const browser = await launch();
let page = await open(browser, DASHBOARD, complaints, 0, PHONE);
const step = stepper(browser, () => page, complaints);

const visit = (path) => page.evaluate((hash) => void (location.hash = hash), path);
const see = (text, selector = "main") => page.locator(selector, { hasText: text }).first().waitFor();
const gone = (text, selector) => page.locator(selector, { hasText: text }).first().waitFor({ state: "detached" });
const button = (name, within = page.locator("main")) => within.getByRole("button", { name, exact: true });
const dialog = () => page.getByRole("dialog");

/** Checks the screen on a desktop and on the phone. With SCREENSHOTS, it saves both pictures in that directory. */
async function inspect(name) {
  for (const [colorScheme, width] of Object.entries({ light: 1280, dark: PHONE.viewport.width })) {
    await inspectScreen(page, colorScheme, { ...PHONE.viewport, width });
    if (SCREENSHOTS) await page.screenshot({ path: `${SCREENSHOTS}/${name}-${width}.png` });
  }
}

/** Taps a button, waits for its plan, and confirms. */
async function act(verb, plan, result, within) {
  await button(verb, within).tap();
  await see(plan, "dialog .plan");
  await inspect(`plan-${verb.toLowerCase().replace(" ", "-")}`);
  await button(verb, dialog()).tap();
  await see(result, ".messages");
  await gone("", "dialog");
  await button("Dismiss", page).tap();
}

/** With SCREENSHOTS, it checks every page on the phone, and saves its picture. */
async function tour(name) {
  if (!SCREENSHOTS) return;
  const shop = ["", "machines", "services", "images", "ingress", "files", "history"];
  const services = ["web", "web/logs", "web/events", "web/snapshots", "volume-uploads", "volume-uploads/snapshots", "broken"];
  for (const path of [
    ...["", "nodes", `nodes/${DATA_NODE}`, "backups", "alerts", "events", "audit", "systems/ledger/services/postgres"],
    ...[...shop, ...services.map((each) => `services/${each}`)].map((each) => `systems/shop/${each}`),
  ]) {
    await visit(`/${path}`);
    await inspectScreen(page, "light", PHONE.viewport);
    await page.screenshot({ path: `${SCREENSHOTS}/${name}-${path.replaceAll("/", "_")}.png`, fullPage: true });
  }
}

await step("visitors see the maintenance page until it is ended", async () => {
  await visit("/systems/shop");
  await act("Begin maintenance", "Clients of http://shop.test", "see the maintenance page");
  await cluster("site-answers-503");
  await see("see the maintenance page", "main .notice");
  await inspect("maintenance");
  await act("End maintenance", "reach the site again", "has ended");
  await cluster("site-answers");
});

await step("a service is stopped and started", async () => {
  await visit("/systems/shop/services/web");
  await see("1 of 1 ready · container", ".page-header");
  await see("port 80", ".address");
  await see("volume uploads", ".neighbours");
  await inspect("service");
  await act("Stop", /Stopweb/, "was accepted");
  await see("Stopped", ".page-header .badge");
  await act("Start", /web on n/, "was accepted");
  await cluster("site-answers");
});

await step("a job is run, and shows its output and its end", async () => {
  await visit("/systems/shop/services/report");
  await act("Run", "report starts on n", "report was started");
  await see("the report is written", ".log-line");
  await see("the last manual run succeeded", ".page-header");
  await inspect("job");
});

await step("a job that has failed looks failed, here and on the command line", async () => {
  await visit("/systems/shop/services/broken");
  await act("Run", "broken starts on n", "broken was started");
  await see("Failed", ".page-header .badge[data-tone=bad]");
  await see(/\d+ problems?/, ".problem-count");
  await inspect("failed-job");
  assert.match(await cluster("status", "--system", "shop"), /broken +n\d +failed/);
  await cluster("stop", "broken", "--system", "shop", "--yes");
});

await step("a log line names its replica", async () => {
  await visit("/systems/shop/services/worker/logs");
  for (const index of [0, 1]) await see(new RegExp(`n1\\[${index}\\].*at work`), ".log-line");
  await inspect("logs");
});

await step("a service leads to the snapshots of its volume", async () => {
  await visit("/systems/shop/services/web");
  await page.getByRole("link", { name: "Snapshots" }).tap();
  await page.locator("tbody").getByRole("link", { name: "volume uploads" }).tap();
  await see(/uploads@1.*Restore/, "tr");
  assert.match(await cluster("snapshots", "web", "--system", "shop"), /isonomia snapshots .*uploads/);
});

await step("images are listed, and their registry is asked only on request", async () => {
  await cluster("publish-updates");
  const requests = await cluster("count-registry-requests");
  await visit("/systems/shop/images");
  await see(/web.*shop:1\.0.*[0-9a-f]{12}.*2 d ago.*Not checked/, "tr");
  assert.equal(await cluster("count-registry-requests"), requests);
  await button("Check for updates").tap();
  await see(/web.*Update available.*The tag is now 1\.0\.1.*Newer tags: 1\.1/, "tr");
  await see("isonomia up --pull always web --system shop", ".command");
  await inspect("images");
});

await step("the Compose file is shown", async () => {
  await visit("/systems/shop/files");
  await see("echo the report is written", "section[aria-label='compose.yaml'] pre");
  await inspect("files");
});

async function primaryOfLedger() {
  const { instances } = JSON.parse(await cluster("status", "--system", "ledger", "--json"));
  return instances.find(({ role, obsolete }) => role === "primary" && !obsolete)?.node;
}

await step("a replica is promoted, until the primary is on the node that will die", async () => {
  await visit("/systems/ledger/services/postgres");
  do {
    const former = await primaryOfLedger();
    await see(new RegExp(`^(?!${former}).*Sync.*Promote`), "tr");
    await inspect("replicas");
    await act("Promote", "is promoted", "The primary of postgres is on n");
    assert.notEqual(await primaryOfLedger(), former);
  } while ((await primaryOfLedger()) !== DATA_NODE);
  await see(new RegExp(`^(?!${DATA_NODE}).*Sync.*Promote`), "tr");
});

await step("the overview names what brings each system back from a dead node", async () => {
  await tour("healthy");
  await visit("/");
  await cluster("power-off-data-node");
  await see(`To bring shop back, take over from ${DATA_NODE}`, ".outage");
  await see(
    new RegExp(`To bring wiki back, start ${DATA_NODE} again.*No node that is up has a copy of the data of pages`),
    ".outage",
  );
  assert.equal(await button("Take over", page.locator(".outage .notice", { hasText: "wiki" })).count(), 0);
  await inspect("overview");
  await see(/\d+ problems?/, ".problem-count:visible");
  await tour("outage");
  await visit("/");
});

await step(
  "a take-over that is asked for too early gets its plan by itself, and promotes the replica",
  async () => {
    await button("Take over", page.locator(".outage .notice", { hasText: "ledger" })).tap();
    await dialog().getByRole("checkbox").tap();
    await see("--take-over --force", "dialog .command");
    await see("no acknowledged commit is lost", "dialog .plan");
    await inspect("plan-promotion");
    await button("Take over", dialog()).tap();
    await see(/Took over postgres. The services of ledger continue on n1/, "dialog");
    await button("Close", dialog()).tap();
    await see(/ledger.*(Ready|Degraded)/, ".system-card");
    assert.notEqual(await primaryOfLedger(), DATA_NODE);
  },
  REFUSED_PLAN,
);

await step("the alert and the status name the command", async () => {
  await visit("/alerts");
  await see(/Node down.*take over their data.*isonomia restore --system shop --take-over/, ".entry");
  assert.match(await cluster("status", "--system", "shop"), /take over their data[^]*restore --system shop --take-over/);
});

await step(
  "a refused plan leaves no disabled button, and shows the remedy",
  async () => {
    await visit("/systems/wiki/services/pages/snapshots");
    await button("Take over").first().tap();
    await see("no node that is up has snapshot 1", "dialog [role=alert]");
    await see(`start ${DATA_NODE} again`, "dialog .outage");
    assert.equal(await page.locator("dialog button:disabled").count(), 0);
    await inspect("refusal");
    await button("Close", dialog()).tap();
  },
  REFUSED_PLAN,
);

async function signIn(role) {
  const { token } = JSON.parse(await cluster("api-token", "create", role, "--role", role, "--system", "shop", "--json"));
  await page.close();
  page = await open(browser, HTTPS, complaints, 0, PHONE);
  await page.getByLabel("Token", { exact: true }).fill(token);
  await button("Sign in", page).tap();
}

await step("a reader learns which role the take-over needs, and sees neither files nor other systems", async () => {
  await signIn("reader");
  await see("This action needs the role deployer", ".outage");
  await inspect("reader");
  assert.doesNotMatch(await page.innerText("main"), /wiki|pages/);
  await visit("/systems/shop/files");
  await see("Only deployers and admins may read the files");
});

await step(
  "a deployer takes over from the overview, and the site answers again with its data",
  async () => {
    await signIn("deployer");
    const colleague = await open(browser, DASHBOARD, complaints, 0, PHONE);
    await button("Take over", colleague.locator(".outage .notice", { hasText: "shop" })).tap();
    await colleague.locator("dialog .plan", { hasText: "from snapshot" }).waitFor();

    await button("Take over").tap();
    await see("Take over volume orders and volume uploads of shop", "dialog h2");
    await see(/volume orders from snapshot.*old[^]*volume uploads from snapshot/, "dialog .plan");
    await inspect("plan-take-over");
    await button("Take over", dialog()).tap();
    await see(/Took over volume orders and volume uploads. The services of shop continue on n\d \([\d.]+\)\./, "dialog");
    await see(/shop.*Ready/, "dialog .system-condition");
    await inspect("taken-over");
    await button("Close", dialog()).tap();
    await cluster("site-answers");
    await gone("", ".outage");
    await see("Ready", ".system-card");
    await inspect("recovered");

    await page.close();
    page = colleague;
    await see("nothing left to take over", "dialog");
    assert.equal(await button("Take over", dialog()).count(), 0);
    await button("Close", dialog()).tap();
  },
  REFUSED_PLAN,
);

await step("a drained node stays marked while it is off", async () => {
  await cluster("drain", DATA_NODE, "--yes", "--no-wait");
  await visit(`/nodes/${DATA_NODE}`);
  await see("Drained: the node gets no services when it returns", "main .notice");
  await inspect("drained-and-off");
  await act("End drain", DATA_NODE, "accepts services again");
});

await step("when the node returns, its alert ends, and the lost writes lead to their snapshot", async () => {
  await visit("/alerts");
  await see(/Node down.*Firing/, "section[aria-label=Open]");
  await cluster("power-on-data-node");
  await see("Node down", "section[aria-label=Ended]");
  await gone("Node down", "section[aria-label=Open]");
  await inspect("alerts");
  await visit("/");
  const problem = page.locator(".entry", { hasText: /Writes lost.*volume uploads/ });
  await problem.getByRole("link", { name: /^Snapshot \d+$/ }).tap();
  await see(/uploads@\d+.*Lost writes/, "tbody tr:first-child");
  await see("isonomia snapshots salvage", ".command");
  await inspect("lost-writes");
});

await browser.close();

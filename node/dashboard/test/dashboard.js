// Each view and action, as a user meets them. The steps build on each other. TestDashboard_Long runs this.
import assert from "node:assert/strict";
import { cluster, eventually, inspectScreen, launch, open, stepper } from "./browser.js";

const { DASHBOARD, HTTPS, MARKUP, FAILING_MODEL, NEXT_MODEL, LARGE_MODEL } = process.env;
const SYSTEM = "/systems/default";
const complaints = [];
const browser = await launch();
let page = await open(browser, DASHBOARD, complaints);
const step = stepper(browser, () => page, complaints);

const visit = (path) =>
  page.evaluate(
    (hash) =>
      new Promise((resolve) => {
        location.hash = hash;
        requestAnimationFrame(() => setTimeout(resolve));
      }),
    path,
  );
const see = (text, selector = "main") => page.locator(selector, { hasText: text }).first().waitFor();
const gone = (text, selector) => page.locator(selector, { hasText: text }).first().waitFor({ state: "detached" });
const button = (name, within = page) => within.getByRole("button", { name, exact: true });
const follow = (name) => page.getByRole("link", { name, exact: true }).first().click();
const status = async () => JSON.parse(await cluster("status", "--json"));

/** Checks what holds for every screen: dark on a phone, and light on a desktop. */
async function inspect() {
  for (const [colorScheme, width] of Object.entries({ dark: 375, light: 1280 })) {
    await inspectScreen(page, colorScheme, { width, height: 800 });
  }
  assert.equal(await page.locator("#injected").count(), 0, "markup became an element");
}

/** Confirms the open dialog once it shows the plan. */
async function confirm(verb, plan, result) {
  await see(plan, "dialog .plan");
  await button(verb, page.getByRole("dialog")).click();
  await see(result, ".messages");
  await gone("", "dialog");
  await cluster("await-settled");
}

await step("each view has a link, and shows markup as text", async () => {
  await see("3 services in 1 system");
  assert.doesNotMatch(page.url(), /token/);
  for (const [path, selector, text] of [
    ["/", ".system-card", /Deployed .* by .*http:.*3 of 3 ready/],
    [SYSTEM, ".drawing:has(.edge) .box", "notes"],
    [`${SYSTEM}/services`, "tr", /web.*Ready.*1 of 1/],
    [`${SYSTEM}/ingress`, "main:has(a[href='http://old.test']) tr", /308.*GET old.test/],
    [`${SYSTEM}/images`, ".empty", "No images"],
    [`${SYSTEM}/services/web`, "main:has(canvas) header", MARKUP],
    [`${SYSTEM}/services/talker/logs`, ".log-line", MARKUP],
    [`${SYSTEM}/services/notes/snapshots`, "tr", "notes@1"],
    [`${SYSTEM}/services/notes/snapshots`, "tr", "Live data"],
    ["/nodes", ".meter", "64 MB reserved"],
    ["/nodes/n1", ".facts", MARKUP],
    ["/backups", "main:has(.lane .drill.ok) tr", "far"],
    ["/alerts", "tr", MARKUP],
    ["/events?q=settled", "tr", "settled"],
    ["/systems/%3Cb%20id=injected%3E/services/%", "h1", "Not found"],
  ]) {
    await visit(path);
    await see(text, selector);
    await inspect();
  }
});

await step("the keyboard leads to logs, which follow and can be searched", async () => {
  await page.keyboard.press("Control+k");
  await page.getByRole("combobox").fill("talker");
  await inspect();
  await page.keyboard.press("ArrowDown");
  await page.keyboard.press("Enter");
  await see(MARKUP, ".log-line");
  await cluster("exec", "talker", "--", "sh", "-c", "printf 'a \\033[31mneedle\\033[0m (1\\n' >> $SPEECH");
  await see(/[A-Z][a-z]{2} \d\d \d\d:\d\d:\d\d.*a needle/, ".log-line");
  await page.keyboard.press("/");
  await page.keyboard.type("needle (");
  await see("needle (", "mark");
  await gone(MARKUP, ".log-line");
  await page.getByTitle("Copy isonomia logs").click();
  await eventually(async () =>
    assert.equal(await page.evaluate(() => navigator.clipboard.readText()), "isonomia logs talker --follow"),
  );
});

await step("four windows with logs stay current, and leave connections for an action", async () => {
  const others = [];
  while (others.length < 3) {
    const other = await page.context().newPage();
    await other.goto(page.url());
    await other.locator(".log-line").first().waitFor();
    others.push(other);
  }
  await cluster("exec", "talker", "--", "sh", "-c", "echo 'a needle (2' >> $SPEECH");
  for (const each of [page, ...others]) await each.locator(".log-line", { hasText: "needle (2" }).waitFor();
  await button("Restart").click();
  await see("talker on n", "dialog .plan");
  await page.keyboard.press("Escape");
  for (const other of others) await other.close();
});

await step("a node is clicked away", async () => {
  const { node } = (await status()).instances.find(({ service }) => service === "web");
  await visit(`${SYSTEM}/machines`);
  await button("What if it fails?", page.getByRole("group", { name: node })).click();
  await see(`webFrom ${node}`, ".newcomer");
  await page.reload();
  await see(`web from ${node} to`, ".changes");
  await see(`If ${node} dies:`, ".notice");
  await inspect();
});

await step("a plan changes nothing; restart and scale do", async () => {
  const before = await status();
  await visit(`${SYSTEM}/services/web`);
  await button("Restart").click();
  await see("web on n", "dialog .plan");
  await inspect();
  await page.keyboard.press("Escape");
  await see("Restart", "main button:focus");
  assert.equal((await status()).generation, before.generation);
  await button("Restart").click();
  await confirm("Restart", "web on n", "was accepted");
  const pid = ({ instances }) => instances.find(({ service }) => service === "web").pid;
  assert.notEqual(pid(await status()), pid(before));
  await button("Scale").click();
  await page.getByRole("spinbutton").fill("2");
  await confirm("Scale", /Startweb/, "was accepted");
  await see("2 of 2 ready");
});

await step("a snapshot is taken and restored", async () => {
  const inNotes = (script) => cluster("exec", "notes", "--", "sh", "-c", `cd $STATE_DIRECTORY; ${script}`);
  await inNotes("echo kept > note");
  await visit(`${SYSTEM}/services/notes/snapshots`);
  await button("Snapshot").click();
  await confirm("Snapshot", "notes", "Took snapshot 2");
  await inNotes("echo spoilt > note");
  await button("Restore", page.locator("tr", { hasText: "notes@2" })).click();
  await confirm("Restore", "notes", "Restored notes");
  assert.equal(await inNotes("cat note"), "kept");
});

await step(
  "a restore whose answer is lost is not offered again",
  async () => {
    await page.route("**/v1/sequence", (route) => route.fetch().then(() => route.abort()), { times: 1 });
    await button("Restore", page.locator("tr", { hasText: "notes@2" })).click();
    await see("notes", "dialog .plan");
    await button("Restore", page.getByRole("dialog")).click();
    await see("The answer was lost", "dialog [role=alert]");
    assert.deepEqual(await page.locator("dialog button").allInnerTexts(), ["Close"]);
    await inspect();
    await button("Close").click();
    await cluster("await-settled");
  },
  /^Failed to load resource.*sequence/,
);

await step("a deployment is seen as it runs, and rolled back", async () => {
  await visit(SYSTEM);
  await cluster("deploy", "--yes", "--no-wait", "--why", MARKUP, NEXT_MODEL);
  await see(/Deploying generation.*startinglate on n/, ".notice");
  await see("late", ".box[data-tone=busy]");
  await inspect();
  await cluster("open-gate");
  await see("late", ".box[data-tone=good]");
  await cluster("await-settled");
  await button("Roll back").click();
  await page.getByRole("checkbox").check();
  await see("rollback --keep-secrets", "dialog .command");
  await confirm("Roll back", /Stoplate/, "was accepted");
  await gone("late", ".box");
});

await step("history leads from a failure to its last output", async () => {
  await follow("History");
  await see(MARKUP, ".history");
  await see(/Startlate/, ".history");
  await cluster("deploy", "--yes", "--no-wait", FAILING_MODEL);
  await see("last words", ".history .output");
  await cluster("await-settled");
  await gone("", ".history .sign[data-tone=busy]");
  await inspect();
  await follow("Last output");
  await see("last words", ".log-line");
});

await step("a node is drained, and all actions are audited", async () => {
  const { node } = (await status()).instances.find(({ service }) => service === "notes");
  await visit(`/nodes/${node}`);
  await button("Show what takes the room").click();
  await see(/Data of .*notes/, "tr");
  await inspect();
  await button("Drain").click();
  await confirm("Drain", `notes from ${node} to`, "is being drained");
  await see("Nothing runs here");
  await see("Drained, and safe to reboot", "main .notice");
  await cluster("await-settled");
  await button("End drain").click();
  await confirm("End drain", node, "accepts services again");
  await follow("Audit");
  for (const action of [/restart.*web/, /scale.*web/, /rollback/, /snapshot.*notes/, /restore.*notes/, /drain.*n\d/]) {
    await see(action, "tr");
  }
  await inspect();
});

await step("a deployment that a drain has adapted still counts as a success", async () => {
  const generation = JSON.parse(await cluster("history", "--json")).find(({ kind }) => kind === "adapt").generation - 1;
  await visit(`${SYSTEM}/history?generation=${generation}`);
  await see(`Generation ${generation}`, ".history li:has(> .sign[data-tone=good])");
  await gone("Superseded", ".history");
});

await step("a large system is folded, and its lists are bounded", async () => {
  await cluster("deploy", "--yes", "--system", "large", LARGE_MODEL);
  await visit("/systems/large");
  await page.locator(".fold", { hasText: "odd" }).click();
  await see("s1", ".box");
  assert.equal(await page.locator(".box").count(), 30);
  await follow("Services");
  await see("50 of 60");
  await button("Show more").click();
  await page.locator("tbody tr").nth(59).waitFor();
  await cluster("undeploy", "--yes", "--system", "large");
  await see("Undeploy", ".history");
});

async function signIn(name, role) {
  const { token } = JSON.parse(await cluster("api-token", "create", name, "--role", role, "--json"));
  await page.getByLabel("Token", { exact: true }).fill(token);
  await button("Sign in").click();
  await see(role, ".account");
}

await step(
  "a reader signs in over HTTPS, cannot act, and is signed out with the token",
  async () => {
    await page.close();
    page = await open(browser, `${HTTPS}/#${SYSTEM}/services/web`, complaints);
    await page.getByLabel("Token", { exact: true }).fill("wrong");
    await button("Sign in").click();
    await see("token", "[role=alert]");
    await inspect();
    await signIn("guest", "reader");
    await page.getByRole("button", { name: "Restart", disabled: true }).press("Enter");
    await see("needs the role deployer", ".messages");
    assert.equal(await page.locator("dialog").count(), 0);
    await follow("Audit");
    await see("Only admins");
    await cluster("api-token", "revoke", "guest");
    await see("Sign in", "h1");
  },
  /^Failed to load resource/,
);

await step(
  "the page survives the leader's death, and says when it is stale",
  async () => {
    await signIn("operator", "admin");
    await visit("/");
    const dead = await cluster("kill-leader");
    await see(new RegExp(`leader (?!${dead})`), ".verdict");
    await see(new RegExp(`Node down.*${dead}.*isonomia `), ".entry");
    await see("", `li:has(> .entry:has-text("Node down")) .consequences .entry`);
    await inspect();
    await see("Live", ".account");
    await gone("stale", ".messages .notice");
    await cluster("kill-leader");
    await see("no leader", "h1");
    await see("This data is stale", ".messages");
    await see("start the missing voters", ".entry");
    await see(`Dashboard of ${dead}`, "a[href^='https://'][href$=':7443/']");
    await inspect();
    await visit(`${SYSTEM}/services/web`);
    await page.getByRole("button", { name: "Restart", disabled: true }).waitFor();
  },
  /^Failed to load resource/,
);

await browser.close();

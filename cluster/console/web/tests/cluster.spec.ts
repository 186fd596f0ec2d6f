import { expect } from "@playwright/test";
import { box, expectUsable, go, logIn, press, runAction, screenshot, stateOf, test } from "./fixtures";
import { NETWORK, STORES } from "./site";
import { bind, solicit, subscriber } from "./subscriber";

test("a nearly full pool is flagged and expands to show its ranges", async ({ page, site }) => {
  const reserved = ["f0", "f1", "f2", "f3", "f4", "f5"].flatMap((end) => ["--address", `2001:db8:2::1${end}`]);
  await site.admin("hosts", "add", "lobby", "--duid", "00030001020000000005", ...reserved);
  await site.run(...site.load("2001:db8:2::1"), "--clients", "240", "--rate", "200/s", "--seed", "2");
  const bar = page.getByRole("link", { name: /^guest-addresses/ });
  await expect(bar).toContainText("nearly full96%, 246 of 256");
  await expect(page.getByRole("region", { name: "Needs action" })).toContainText("guest-addresses is over 90% full");
  await bar.click();
  await press(page, "Show ranges");
  const ranges = page.getByRole("region", { name: "ranges in guest-addresses" });
  const listed = await site.admin("ranges", "--pool", "guest-addresses");
  const first = ranges.getByRole("row").nth(1);
  await expect(first).toContainText(`${listed[0].first} – ${listed[0].last}`);
  await expect(first).toContainText(
    `${listed[0].leases} of ${1 + parseInt(listed[0].last.slice(-3), 16) - parseInt(listed[0].first.slice(-3), 16)}`,
  );
  const share = await page
    .locator("summary .bar")
    .evaluate((bar) => Number(bar.children[0]?.clientWidth) / bar.clientWidth);
  expect(share).toBeCloseTo(240 / 256);
  await page.getByLabel("Pool or link").fill("");
  await expect(page.locator("summary")).toHaveCount(3);
  await expectUsable(page);
});

test("the overview shows each frontend's role and charts traffic and latency", async ({ page, site }) => {
  await expect(box(page, (await site.admin("status")).leader)).toContainText("leader");
  await expect(box(page, "homes")).toContainText("NORMALfe-a serving all clientsfe-b on standbyLinks: access");
  await expect(box(page, "visitors")).toContainText(
    "fe-b serving half of the clientsfe-a serving half of the clientsLinks: guests",
  );
  await expect(page.locator("path.answers")).toHaveCount(3);
  await expect(box(page, "fe-a")).toContainText(/\d\d replies\/s, p99 ≤/);
  const chart = page.getByRole("img", { name: /^Replies\/s. fe-a: max \d\d/ });
  await expect(page.getByRole("img", { name: /p50: max \d.*p99: max \d/ })).toBeVisible();
  const hasLine = (canvas: HTMLCanvasElement) => {
    const { data } = canvas.getContext("2d")?.getImageData(0, 0, canvas.width, canvas.height) ?? { data: [] };
    return Array.from(data).some((red, at) => at % 4 === 0 && red === 0x1d && data[at + 2] === 0xc2);
  };
  await expect.poll(() => chart.locator("canvas").evaluate(hasLine)).toBe(true);
  await expectUsable(page);
  // Let the charts fill up for the screenshot.
  if (process.env.PICTURES) await page.waitForTimeout(60_000);
  await screenshot(page, "overview", true);
});

test("the overview shows hook lag and failed DNS updates", async ({ page, site }) => {
  site.hookStatus = 503;
  await bind(site, { ...subscriber(13), name: "unwelcome" });
  const hook = page.getByRole("row", { name: /^billing/ }).getByRole("cell");
  await expect(hook).toHaveText(["billing", /^[1-9]/, /^[1-9]/, /\d/, "0", /503/]);
  site.hookStatus = 204;
  await page.reload();
  await expect(page.getByRole("region", { name: "DNS updates" })).toContainText(/unwelcome.example.org.*refused/i);
});

test("a lookup shows in the overview, and its answers can be refreshed", async ({ page, site }) => {
  const network = `${NETWORK}[[link]]\nname = "office"\nprefixes = ["2001:db8:3::/64"]\nlookup = "crm"`;
  await site.apply(site.write("lookup.toml", network));
  site.answer = { description: "order 7" };
  const answers = async () => (await site.admin("hosts", "--filter", "source=lookup")).hosts;
  await expect(async () => {
    await solicit(site, subscriber(14), "20010db8000300000000000000000001");
    expect(await answers()).toHaveLength(1);
  }).toPass();
  await expect(page.getByRole("row", { name: /^crm/ }).getByRole("cell")).toHaveText(["crm", "1", "0", "0", "0", ""]);
  await go(page, "Hosts");
  const row = page.getByRole("row", { name: /From a lookup/ });
  await expect(page.getByText("No host reservations.").or(page.getByRole("table"))).toBeVisible();
  await expect(row).toBeHidden();
  await page.getByLabel("Source").selectOption("lookup");
  await press(page, "Show hosts");
  await expect(row).toContainText("order 7");
  await expect(row).not.toContainText("lookup-");
  await screenshot(page, "answers");
  site.answer = { description: "order 8" };
  const [{ name }] = await answers();
  await runAction(page, "Refresh", "02:00:5e:10:00:0e");
  await expect(row).toContainText("order 8");
  await site.admin("lookups", "forget", name);
});

test("draining and leadership transfer work from the overview, and drains are audited", async ({ page, site }) => {
  await page.getByRole("button", { name: "Drain: fe-a" }).click();
  await expect(page.getByRole("dialog")).toContainText("Cluster: site-a");
  await expectUsable(page);
  await page.getByRole("button", { name: "Cancel" }).click();
  expect(await site.admin("audit", "--filter", "call~DrainFrontend", "--filter", "role=admin")).toEqual([]);
  await runAction(page, "Drain", "fe-a");
  await expect(box(page, "homes")).toContainText("fe-a drainedfe-b serving all clients");
  await runAction(page, "Undrain", "fe-a");
  await expect(box(page, "homes")).toContainText("NORMALfe-a serving all clients");
  const drained = { record: { role: "admin", subject: expect.stringContaining("fe-a") } };
  expect(await site.admin("audit", "--filter", "call~DrainFrontend", "--filter", "role=admin")).toMatchObject([
    drained,
    drained,
  ]);
  const { leader } = await site.admin("status");
  const next = STORES.find((node) => node !== leader) as string;
  await runAction(page, "Make leader", next);
  expect((await site.admin("status")).leader).toBe(next);
  await expect(box(page, leader)).toContainText("follower");
});

test("failover appears without a reload when a frontend and the store leader are killed", async ({ page, site }) => {
  await expect(box(page, "homes")).toContainText("NORMAL");
  const { leader } = await site.admin("status");
  await Promise.all([site.kill("fe-a"), site.kill(leader)]);
  await expect(box(page, "homes")).toContainText("COMMUNICATIONS-INTERRUPTEDfe-a downfe-b serving all clients");
  await expect(box(page, leader)).toContainText("unreachable");
  await expect(box(page, "fe-b")).toContainText(/\d\d replies\/s/);
  await expect(page.getByRole("log")).toContainText("alarm homes COMMUNICATIONS-INTERRUPTED");
  await expectUsable(page);
  await go(page, "Events");
  await page.getByLabel("Filter").fill("homes");
  await site.ensureHealthy();
  await expect(page.getByRole("log").getByRole("listitem").first()).toContainText("homes NORMAL");
  await page.getByLabel("Alarms only").check();
  await expect(page.getByRole("log")).not.toContainText("NORMAL");
  await expectUsable(page);
});

test("states are shown as unknown until quorum is restored, and login still works", async ({ page, site }) => {
  const token = await site.token("on-call", "viewer");
  const { leader } = await site.admin("status");
  const other = STORES.find((node) => node !== leader) as string;
  const shared = await page.context().newPage();
  await shared.goto(site.origin(STORES.find((node) => node !== leader && node !== other) as string));
  await Promise.all([site.kill(leader), site.kill(other)]);
  await logIn(shared, token);
  await expect(page.getByRole("alert").first()).toContainText("The store leader is unreachable");
  await expect(box(page, "fe-a")).toContainText("unknown");
  await expect(box(page, other)).toContainText("unreachable");
  await expectUsable(page);
  await expect(shared.getByRole("alert").first()).toContainText("The store leader is unreachable");
  await go(shared, "Overview");
  await expect(box(shared, other)).toContainText("unreachable");
  await go(shared, "Leases");
  await site.ensureHealthy();
  await expect(shared.getByRole("table")).toContainText("2001:db8:1::");
  await expect(page.getByRole("alert")).toHaveCount(0);
  await expect(stateOf(page, "fe-a")).toHaveText("up");
});

test("while the serving node is down, links are unknown, and lists load once it is back", async ({ page, site }) => {
  const { leader } = await site.admin("status");
  const node = STORES.find((node) => node !== leader) as string;
  await page.goto(site.origin(node));
  await logIn(page, await site.token("night-shift", "viewer"));
  const state = page.getByRole("row", { name: /^access/ }).locator(".tag");
  await expect(state).toHaveText("up");

  await site.kill(node);
  await expect(state).toHaveText("unknown");
  await screenshot(page, "node-down");
  await go(page, "Leases");
  await expect(page.getByRole("alert")).toHaveCount(2);

  await site.ensureHealthy();
  await expect(page.getByRole("table")).toContainText("2001:db8:1::");
  await expect(page.getByRole("alert")).toHaveCount(0);
});

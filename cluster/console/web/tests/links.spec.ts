import { expect, type Page } from "@playwright/test";
import { box, expectUsable, fill, go, press, screenshot, test } from "./fixtures";
import { NETWORK, type Site } from "./site";

const NUMBERS = Array.from({ length: 200 }, (_, at) => at + 1);
const VLANS = NUMBERS.map(
  (number) => `
[[link]] # floor ${number}
name = "vlan${number}"
prefixes = ["2001:db8:a:${number}::/64"]
relationship = "visitors"
pool = [{ addresses = "2001:db8:a:${number}::100/120" }]
`,
).join("");

/** 5,000 leases. vlan109 is nearly full, and vlan11 has the fewest. */
function leaseFile(): string {
  const rows = ["address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,state"];
  const expire = Math.round(Date.now() / 1000) + 3000;
  for (const number of NUMBERS) {
    const leases = number === 109 ? 240 : number === 11 ? 8 : 24;
    for (let at = 0; at < leases; at++) {
      const duid = `000300010200${number.toString(16).padStart(4, "0")}${at.toString(16).padStart(4, "0")}`;
      const address = `2001:db8:a:${number}::${(0x100 + at).toString(16)}`;
      rows.push(`${address},${duid.replace(/(..)(?=.)/g, "$1:")},3600,${expire},1,1800,0,1,128,0`);
    }
  }
  return `${rows.join("\n")}\n`;
}

const apply = (site: Site, text: string) => site.apply(site.write("network.toml", text));

// Not shared, because the pools outlive their links while they have leases.
test.use({ cluster: "large" });

test.beforeAll(async ({ site }) => {
  await apply(site, NETWORK + VLANS);
  await site.run("import", "leases", "-c", "admin.toml", site.write("kea-leases6.csv", leaseFile()));
});

test("200 links fit a few screens, and can be sorted and filtered", async ({ page }) => {
  await go(page, "Links");
  const names = page.locator("td:first-child");
  await expect(names).toHaveText(["access", "guests", ...NUMBERS.map((number) => `vlan${number}`)]);
  expect(await page.evaluate(() => document.documentElement.scrollHeight / innerHeight)).toBeLessThan(6);
  await expect(page.getByRole("row", { name: /^vlan109 / })).toContainText("nearly full93%240");
  await screenshot(page, "links");
  await press(page, "Usage");
  await expect(names.first()).toHaveText("vlan109");
  for (const [filter, expected] of [
    ["2001:DB8:a:11::1234", ["vlan11"]],
    ["2001:db8:f001::/56", ["access"]],
    ["VLAN20", ["vlan20", "vlan200"]],
  ] as const) {
    await page.getByRole("searchbox", { name: "Name or address" }).fill(filter);
    await expect(names).toHaveText(expected);
  }
  await expect(page.getByText("2 of 202 links")).toBeVisible();
  await expectUsable(page);

  await page.getByRole("region", { name: "Needs action" }).getByRole("link", { name: "Show link vlan109" }).click();
  await expect(page.getByRole("heading", { name: "Link vlan109" })).toBeVisible();
});

/** Collects the queries with which the page lists pools from now on. */
function poolQueries(page: Page): URLSearchParams[] {
  const queries: URLSearchParams[] = [];
  page.on("request", (request) => {
    const { pathname, searchParams } = new URL(request.url());
    if (pathname === "/v1/pools") queries.push(searchParams);
  });
  return queries;
}

const isForAll = (query: URLSearchParams) =>
  query.get("limit") === "10000" && !query.has("link") && !query.has("fullest");

test("a large site's pools are listed, sorted and filtered without reading all of them", async ({ page, site }) => {
  const queries = poolQueries(page);
  await page.reload();
  await expect(box(page, "homes")).toContainText("Links: access");
  await expect(box(page, "visitors")).toContainText("and 196 other links");

  await go(page, "Pools");
  const names = page.locator("summary strong");
  const all: string[] = (await site.admin("pools")).map(({ name }: { name: string }) => name);
  await expect(names).toHaveText(all.slice(0, 50));
  await names.first().click();
  await press(page, "Show more pools (203 in total)");
  await expect(names).toHaveText(all.slice(0, 100));
  await expect(page.getByRole("link", { name: "Leases of this pool" })).toBeVisible();

  await page.getByLabel("Sort by usage").check();
  await expect(names.first()).toHaveText(/^vlan109\b/);
  await expect(names).toHaveCount(100);
  const filter = page.getByLabel("Pool or link");
  for (const [text, expected] of [
    ["LAN10", [109, 10, 100, 101, 102, 103, 104, 105, 106, 107, 108].map((number) => RegExp(`^vlan${number}\\b`))],
    ["guests", ["guest-addresses"]],
    ["ss-pre", ["access-prefixes"]],
  ] as const) {
    await filter.fill(text);
    await expect(names).toHaveText(expected);
  }
  await filter.fill("no/such pool");
  await expect(page.getByText("No pools found.")).toBeVisible();
  await expect(page.getByRole("alert")).toBeHidden();
  expect(queries.filter(isForAll)).toEqual([]);

  // Too many links match to ask for each.
  await filter.fill("vlan");
  await expect(names.first()).toHaveText(/^vlan109\b/);
  await expect(page.getByRole("button", { name: "Show more pools (200 in total)" })).toBeVisible();
});

test("the ranges of a pool are read a page at a time", async ({ page, site }) => {
  await go(page, "Pools");
  await page.getByText("access-addresses", { exact: true }).click();
  await press(page, "Show ranges");
  const ranges = page.getByRole("region", { name: "ranges in access-addresses" }).locator("td:first-child");
  await expect(ranges).toHaveCount(25);
  await press(page, "Next");
  const listed = await site.admin("ranges", "--pool", "access-addresses");
  await expect(ranges.first()).toContainText(`${listed[25].first} – `);
});

test("on a large site, the filters suggest links and pools instead of listing all", async ({ page }) => {
  await go(page, "Leases");
  const link = page.getByRole("combobox", { name: "Link" });
  const suggestions = () =>
    link.evaluate(({ list }: HTMLInputElement) => Array.from(list?.options ?? [], ({ value }) => value));
  await expect.poll(suggestions).toHaveLength(20);
  await link.fill("LAN20");
  await expect.poll(suggestions).toEqual(["vlan20", "vlan200"]);
  await link.fill("vlan109");
  await press(page, "Show leases");
  await expect(page.getByText("240 leases")).toBeVisible();
  await expect(link).toHaveValue("vlan109");
  await expectUsable(page);

  await go(page, "Hosts");
  await page.getByRole("combobox", { name: "On link" }).fill("vlan999");
  await press(page, "Show hosts");
  await expect(page.getByRole("alert")).toContainText("vlan999");
});

test("a link's page shows its leases, hosts and options, and edits end in a review", async ({ page, site }) => {
  await site.admin("lease", "end", "2001:db8:a:11::100");
  await go(page, "Links");
  await go(page, "vlan11");
  const leases = page.getByRole("region", { name: "Table of leases" });
  await expect(page.getByText("8 leases, 7 active")).toBeVisible();
  await expect(leases.locator("td:first-child").last()).toHaveText("2001:db8:a:11::100");
  await expect(page.getByRole("row", { name: /^dns_servers/ })).toContainText("2001:db8::53the network");

  await press(page, "Reserve: 2001:db8:a:11::101");
  await expect(page.getByRole("region", { name: "Table of host reservations" })).toContainText(
    "in use2001:db8:a:11::101",
  );
  await expect(page.getByRole("button", { name: "Reserve: 2001:db8:a:11::101" })).toBeHidden();
  await press(page, "Dismiss");
  await press(page, "Add host");
  await fill(page, { Name: "printer", "MAC address": "52:54:00:12:34:56", Addresses: "::9" });
  await press(page, "Add");
  await expect(page.getByRole("row", { name: /^printer/ })).toContainText("in effect::9, 2001:db8:a:11::9");
  await press(page, "Dismiss");
  await expectUsable(page);

  await press(page, "Edit link");
  await fill(page, { "Address pool 1": "10.0.0.0/8", "DNS servers": "2001:db8::54, 2001:db8::55" });
  await expect(page.locator("datalist option[value=sntp_servers]")).toHaveText("sntp_servers (31)");
  await page.getByLabel("Another option").fill("sntp_servers");
  await fill(page, { "Its value": "2001:db8::123", "Valid lifetime": "6h", "Renew time (T1)": "0.4" });
  await fill(page, { Description: "Library, <east> wing" });
  await screenshot(page, "link-form");
  await press(page, "Review");
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText(/^Pool\[1\]\.addresses: /);
  await expectUsable(page);
  await fill(page, { "Address pool 1": "2001:db8:a:11::100-2001:db8:a:11::2ff" });
  await page.setViewportSize({ width: 375, height: 740 });
  await press(page, "Review");
  await expect(page.getByRole("region", { name: "Changes" })).toContainText("2001:db8::55");
  await expect(page.getByRole("button", { name: "Apply to site-a" })).toBeInViewport();
  await page.setViewportSize({ width: 1280, height: 900 });
  await press(page, "Apply to site-a");
  await expect(page.getByText(/Network version \d+ is active/)).toBeVisible();
  const source = await site.run("network", "show", "--source", "-c", "admin.toml");
  for (const text of ["[[link]] # floor 11\n", 'valid = "6h"', "t1 = 0.4"]) expect(source).toContain(text);
  await go(page, "Links");
  await page.getByRole("searchbox", { name: "Name or address" }).fill("library");
  await expect(page.locator("td:last-child")).toHaveText(["Library, <east> wing"]);
  await screenshot(page, "links-described");
  await go(page, "vlan11");
  await expect(page.getByText("Library, <east> wing")).toBeVisible();
  await expect(page.getByRole("row", { name: /^dns_servers/ })).toContainText("2001:db8::54, 2001:db8::55this link");
  await expect(page.getByText(/of 512$/)).toBeVisible();
  const lifetimes = page.getByRole("region", { name: "Table of lifetimes" }).getByRole("cell");
  await expect(lifetimes).toHaveText(["vlan11-addresses", "3h", "6h", "40%", "80%"]);
  await expect(leases).toBeVisible();
  await screenshot(page, "link", true);

  await go(page, "Audit");
  await expect(page.getByRole("row").nth(1)).toContainText(/Apply networkversion \d+: link vlan11 changed/);
});

test("the last page of a list is never empty", async ({ page, site }) => {
  await site.run(...site.load("2001:db8:a:12::1"), "--clients", "1", "--seed", "3");
  await expect.poll(() => site.admin("leases", "--link", "vlan12")).toHaveLength(25);
  await go(page, "Links");
  await go(page, "vlan12");
  await expect(page.getByText("25 leases")).toBeVisible();
  await expect(page.getByRole("button", { name: "Next" })).toHaveCount(0);
});

test("the lease list has a total, and the charts show what happened before the console was opened", async ({
  page,
  site,
}) => {
  await go(page, "Leases");
  await expect(page.getByText(/^5,\d{3} leases/)).toBeVisible();
  await expect.poll(async () => (await site.admin("samples")).length, { timeout: 60_000 }).toBeGreaterThan(1);
  // The page's own measurements need a second poll.
  await page.clock.install();
  await page.clock.pauseAt(Date.now() + 1000);
  await page.reload();
  await go(page, "Overview");
  await expect(page.getByRole("img", { name: /^Replies\/s\. fe-a: max [1-9]/ })).toBeVisible();
  await expect(page.getByRole("img", { name: /in use\. All pools: max 5,/ })).toBeVisible();
});

test("a retired pool of a large site is found by its name", async ({ page, site }) => {
  const [{ name }] = await site.admin("pools", "--link", "vlan200");
  await apply(site, NETWORK + VLANS.slice(0, VLANS.lastIndexOf("[[link]]")));
  await page.reload();
  await go(page, "Pools");
  await page.getByLabel("Pool or link").fill(name);
  await expect(page.locator("summary")).toHaveText([/retired.*24 still in use/]);
});

test("pools that `auto` has split are listed with all of their parts", async ({ page, site }) => {
  const auto = '\n[auto]\nfrontends = ["fe-a", "fe-b"]\nshards = 4\n';
  const links = NUMBERS.map(
    (number) => `
[[link]]
name = "lab${number}"
prefixes = ["2001:db8:b:${number}::/64"]
pool = [{ addresses = "2001:db8:b:${number}::1000/116" }]
`,
  );
  await apply(site, NETWORK + auto + VLANS + links.join(""));
  await expect(box(page, "auto-3")).toContainText("and 195 other links");
  await go(page, "Pools");
  await expect(page.locator("summary", { hasText: "lab" })).toHaveText(Array(47).fill(/ of 4,096$/));
});

test("of many links, only those that are shown are read", async ({ page, site }) => {
  const rooms = Array.from({ length: 400 }, (_, at) => `room${at + 1}`);
  const links = rooms.map((name, at) => `\n[[link]]\nname = "${name}"\nprefixes = ["2001:db8:c:${at}::/64"]\n`);
  await apply(site, NETWORK + VLANS + links.join(""));
  await page.reload();
  const asked: (string | null)[] = [];
  page.on("request", (request) => {
    const { pathname, searchParams } = new URL(request.url());
    if (pathname === "/v1/links") asked.push(searchParams.get("name"));
  });

  await go(page, "Links");
  const names = page.locator("td:first-child");
  await expect(names).toHaveText(["access", "guests", ...rooms.slice(0, 98)]);
  await press(page, "Show more links (602 in total)");
  await expect(names).toHaveCount(200);
  await press(page, "Link");
  await expect(names.first()).toHaveText("vlan200");
  await expect(page.getByRole("button", { name: "Link", exact: true })).toBeFocused();
  const filter = page.getByRole("searchbox", { name: "Name or address" });
  await filter.fill("vlan10");
  await expect(names).toHaveCount(11);
  await press(page, "Usage");
  await expect(names.first()).toHaveText("vlan109");
  expect(asked).not.toContain(null);

  await filter.fill("");
  await expect(names).toHaveCount(200);
  await expect(names.first()).toHaveText("vlan109");
});

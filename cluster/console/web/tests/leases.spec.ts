import { expect } from "@playwright/test";
import {
  download,
  expectUsable,
  fill,
  go,
  logIn,
  press,
  runAction,
  screenshot,
  search,
  test,
  upload,
} from "./fixtures";
import { bind, duidOf, solicit, subscriber } from "./subscriber";

test.use({ store: "store-2" });
test.beforeEach(async ({ page, site }) => {
  await logIn(page, await site.token("bob", "operator"));
});

test("a link's leases can be browsed, filtered and exported, and one click reserves one", async ({ page, site }) => {
  const client = subscriber(23);
  const [address] = await bind(site, client);
  await expect.poll(() => site.activeLeases()).toBeGreaterThan(600);
  await search(page, "access");
  await go(page, "Leases of link access");
  await page.getByRole("combobox", { name: "Pool" }).selectOption("access-addresses");
  await page.getByRole("combobox", { name: "State" }).selectOption("active");
  await press(page, "Show leases");
  const listed: { address: string }[] = await site.admin("leases", "--pool", "access-addresses", "--state", "active");
  const [all, shown] = [listed.map(({ address }) => address), page.locator("td:first-child")];
  await expect(shown).toHaveText(all.slice(0, 25));
  await screenshot(page, "leases");
  await press(page, "Next");
  await expect(shown).toHaveText(all.slice(25, 50));
  await page.locator("td:nth-child(3) a").first().click();
  await expect(page.getByRole("heading", { name: /^Client/ })).toBeVisible();
  await page.goBack();
  await expect(shown).toHaveText(all.slice(25, 50));
  await press(page, "Previous");
  await expect(shown).toHaveText(all.slice(0, 25));
  expect((await download(page, "Export CSV")).match(/^2001[^,]*/gm)?.sort()).toEqual(all.sort());

  await fill(page, { "MAC address": "0200.5e10.0017" });
  await press(page, "Show leases");
  await expect(shown).toHaveText([address]);
  await expectUsable(page);
  await press(page, `Reserve: ${address}`);
  await expect(page.getByText(`Reserved ${address} as host router-23`)).toBeVisible();
  await go(page, "Hosts");
  await expect(page.getByRole("row", { name: /^router-23/ })).toContainText(address);
  expect(await site.admin("lease", address)).toMatchObject({ duid: duidOf(client), state: "active" });
  expect((await site.admin("audit", "--filter", "call~PutHosts")).at(-1).record.name).toBe("bob");
});

test("a reserved lease is counted once, and its host is found and exported by MAC address", async ({ page, site }) => {
  const client = subscriber(25);
  const [address] = await bind(site, client);
  await site.admin("lease", "reserve", address);
  await site.admin("hosts", "add", "other", "--mac", "52:54:00:00:00:09", "--address", "2001:db8:1::29");
  await expect(async () => {
    await solicit(site, client);
    expect(await site.admin("lease", address)).toMatchObject({ fixed: true });
  }).toPass({ intervals: [200] });

  await go(page, "Overview");
  await expect(async () => {
    const { length } = await site.admin("leases", "--state", "active");
    await expect(page.locator(".figures dd").first()).toHaveText(`${length}`, { timeout: 2000 });
  }).toPass({ timeout: 15_000 });

  await go(page, "Hosts");
  await fill(page, { "For MAC address": client.mac });
  await press(page, "Show hosts");
  await expect(page.locator("td:first-child")).toHaveText(["router-25"]);
  expect((await download(page, "Export CSV")).match(/^[^,\n]+/gm)).toEqual(["name", "router-25"]);
});

test("hosts can be added, edited and removed, without silently taking a lease or losing an update", async ({
  page,
  site,
}) => {
  const [taken] = await bind(site, subscriber(24));
  const [row, alert] = [page.getByRole("row", { name: /^printer/ }), page.getByRole("dialog").getByRole("alert")];
  await go(page, "Hosts");
  await press(page, "Add host");
  await page.getByText("Relay port and other settings").click();
  await fill(page, {
    Name: "printer",
    "MAC address": "52-54-00-12-34-56",
    Addresses: taken,
    Options: "dns_servers = ['2001:db8::54']",
  });
  await press(page, "Add");
  await expect(alert).toContainText(taken);
  await expect(alert).not.toContainText("allow_lease_loss");
  await expectUsable(page);
  await page.getByLabel("Allow clients to lose their leases").check();
  await press(page, "Add");
  await expect(row).toContainText(`${taken}MAC address 52:54:00:12:34:56`);
  await press(page, "Dismiss");

  await press(page, "Edit: printer");
  await fill(page, { Addresses: "2001:db8:1::9, 2001:db8:1::a" });
  await press(page, "Save");
  await expect(row).toContainText(/2001:db8:1::9, 2001:db8:1::a.*dns_servers = \["2001:db8::54"\]/);

  await press(page, "Edit: printer");
  await fill(page, { Hostname: "laser" });
  await site.admin(
    "hosts",
    "add",
    "printer",
    "--replace",
    "--duid",
    "00030001020000000009",
    "--address",
    "2001:db8:1::b",
  );
  await press(page, "Save");
  await expect(alert).toContainText("changed");
  await press(page, "Cancel");

  // The list is outdated by now, but the dialog is not.
  await press(page, "Remove: printer");
  await expect(page.getByRole("dialog")).toContainText("2001:db8:1::b");
  await site.admin(
    "hosts",
    "add",
    "printer",
    "--replace",
    "--duid",
    "00030001020000000009",
    "--address",
    "2001:db8:1::c",
  );
  await press(page, "Remove");
  await expect(alert).toContainText("changed");
  await press(page, "Cancel");
  await runAction(page, "Remove", "printer");
  await expect(row).toBeHidden();
});

test("a CSV file is previewed before it is imported", async ({ page, site }) => {
  await site.admin("hosts", "add", "door", "--link-layer", "52:54:00:00:00:01", "--address", "2001:db8:1::21");
  const rows = [
    "Name;MAC address;IPv6",
    "door;52-54-00-00-00-01;2001:db8:1::22",
    "camera;52-54-00-00-00-02;2001:db8:1::23",
    "lift;52-54-00-00-00-03;2001:db8:9::1",
  ];
  await go(page, "Hosts");
  await upload(page, "Import CSV", "hosts.csv", Buffer.from(`\ufeff${rows.join("\r\n")}`, "utf16le"));
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("1 to add, 1 to change, 0 unchanged, 0 skipped, 1 rejected");
  await expect(dialog).toContainText("2001:db8:1::21 → 2001:db8:1::22");
  expect(JSON.stringify(await site.admin("hosts"))).not.toContain("camera");
  await screenshot(page, "import");
  await press(page, "Import");
  await expect(dialog.getByRole("alert")).toContainText("Imported 2 rows and rejected 1.");
  await expect(dialog.getByRole("row").nth(1)).toContainText("4lift");
  await expect(dialog.getByRole("button")).toHaveText(["Close"]);
  await screenshot(page, "import-result");
  await press(page, "Close");
  await expect(page.getByRole("row", { name: /^camera/ })).toContainText("2001:db8:1::23");
  expect(await download(page, "Export CSV")).toMatch(/door,.*2001:db8:1::22/);
});

import { expect } from "@playwright/test";
import { download, expectUsable, fill, go, press, runAction, screenshot, search, test } from "./fixtures";
import { NETWORK } from "./site";
import { bind, duidOf, solicit, subscriber } from "./subscriber";

const colons = (hex: string) => hex.replace(/(..)(?=.)/g, "$1:");

test("a client can be found by any of its identifiers", async ({ page, site }) => {
  const [client, neighbour] = [subscriber(17), subscriber(170)];
  const [[address, prefix]] = await Promise.all([bind(site, client), bind(site, neighbour)]);
  for (const [text, by] of [
    [address.toUpperCase(), "address"],
    [prefix.replace("::/56", "::7"), "address"],
    [`duid=[${colons(duidOf(client))}]`, "DUID"],
    ["0200.5e10.0011", "MAC address"],
    ["10:00:11", "MAC address (partial): 02:00:5e:10:00:11"],
    ["fe80::1:11%eth0", "link-local address"],
    ["Router-17.example.org", "DNS name"],
    ["ge-0/0/17", "Interface-Id"],
    ["olt-3:17", "Remote-Id"],
    ["contract-17", "Subscriber-Id"],
  ] as const) {
    await search(page, text);
    await expect(page.getByRole("row").nth(1), text).toContainText(`${colons(duidOf(client))}${by}2001:db8:`);
  }
  const clients = page.getByRole("region", { name: "Table of clients" });
  await expect(clients.getByRole("row")).toHaveCount(2);
  await search(page, "tract-17");
  await expect(clients).toContainText(`${colons(duidOf(neighbour))}Subscriber-Id (partial): contract-170`);
  await site.admin("hosts", "add", "till-4", "--duid", "00030001020000000004", "--address", "2001:db8:1::4");
  for (const text of ["till", "2001:db8:1::4"]) {
    await search(page, text);
    await expect(page.getByRole("region", { name: "host reservations" })).toContainText(
      /till-4.*in effect2001:db8:1::4/,
    );
  }
  await search(page, "2001:db8:1::1");
  await expect(page.getByText("50 clients and 0 host reservations found")).toContainText("Some results are not shown");
  await expectUsable(page);
});

test("the client page shows leases, history and a live trace, and offers lease actions", async ({ page, site }) => {
  const client = subscriber(42);
  const [address, prefix] = await bind(site, client);
  await search(page, client.name);
  await page.getByRole("link", { name: colons(duidOf(client)) }).click();
  const lease = page.getByRole("region", { name: `Lease ${address}` });
  await expect(lease).toContainText("MAC address02:00:5e:10:00:2a");
  await expect(page.getByRole("region", { name: "assignments" })).toContainText(prefix);
  await page.getByRole("button", { name: "Start trace" }).click();
  const trace = page.getByRole("log");
  for (const frontend of ["fe-a", "fe-b"]) await expect(trace).toContainText(`${frontend} is tracing`);
  await solicit(site, client);
  await expect(trace).toContainText("answered with a Reply");
  await expect(trace).toContainText(address);
  await expectUsable(page);

  await runAction(page, "Force renewal", colons(duidOf(client)));
  expect(await site.admin("audit", "--filter", "call~Reconfigure")).toHaveLength(1);
  await page.getByRole("button", { name: `Quarantine: ${address}` }).click();
  await page.getByLabel("Duration").fill("a while");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText(/^Duration: /);
  await page.getByLabel("Duration").fill("ever");
  await page.keyboard.press("Enter");
  await expect(lease).toContainText("Quarantineindefinite");
  await runAction(page, "End quarantine", address);
  await expect(lease.locator(".tag")).toHaveText("ended");
  await expect(lease).toContainText("Reusablein ");
  await runAction(page, "End lease", prefix);
  await expect(page.getByRole("region", { name: `Lease ${prefix}` }).locator(".tag")).toHaveText("ended");
  await screenshot(page, "client");
  expect((await site.admin("lease", prefix)).state).not.toBe("active");
});

test("a client that gets no lease can be traced", async ({ page, site }) => {
  const client = subscriber(99);
  await search(page, colons(client.mac));
  await page.getByRole("button", { name: "Start trace" }).click();
  await expect(page.getByRole("log")).toContainText("fe-a is tracing");
  await solicit(site, client, "20010db8009900000000000000000001");
  await expect(page.getByRole("log")).toContainText("link-address 2001:db8:99::1");
});

test("a line can be traced, and a search explains afterwards why it got nothing", async ({ page, site }) => {
  const client = subscriber(98);
  await search(page, client.interfaceId);
  await press(page, "Start trace");
  await expect(page.getByRole("log")).toContainText("fe-a is tracing");
  await solicit(site, client, "20010db8009800000000000000000001");
  await expect(page.getByRole("log")).toContainText("link-address 2001:db8:98::1");

  await search(page, client.subscriberId);
  const unserved = page.getByRole("region", { name: "Not served" });
  await expect(unserved).toContainText(/Last asked20.*Relay::1Link-address2001:db8:98::1/);
  await screenshot(page, "unserved");
  await expectUsable(page);
  await unserved
    .getByRole("link", { name: colons(duidOf(client)) })
    .first()
    .click();
  await expect(page.getByText("No leases found for this client.")).toBeVisible();
  await expect(unserved).toBeVisible();
});

test.describe(() => {
  test.use({ timezoneId: "Pacific/Kiritimati" });

  test("a search with a date shows who had a prefix or a line then", async ({ page, site }) => {
    const client = subscriber(55);
    const [, prefix] = await bind(site, client);
    const [date = "", time = ""] = await page.evaluate(() => new Date().toLocaleString("sv").split(" "));
    await site.admin("lease", "end", prefix);

    await go(page, "Clients");
    for (const text of [client.interfaceId, prefix]) {
      await fill(page, { "Search for": text, "On date": "2020-03-03", "At time (optional)": "" });
      await press(page, "Search");
      await expect(page.getByText(`0 holders found for ${text}`)).toBeVisible();
      await expect(page.getByText("Records may be missing from 2020-03-03 00:00:00")).toBeVisible();

      await fill(page, { "On date": date, "At time (optional)": time.slice(0, 5) });
      await press(page, "Search");
      await expect(page.getByText(`1 holder found for ${text}`)).toBeVisible();
      await expect(page.getByRole("row", { name: prefix })).toContainText(/02:00:5e:10:00:3720.*ge-0\/0\/55/);
    }
    await screenshot(page, "holders");
    await expectUsable(page);
  });
});

test("text from clients and operators is escaped", async ({ page, site }) => {
  const markup = `<img src=x onerror="document.title='taken'">`;
  const client = {
    ...subscriber(66),
    interfaceId: markup,
    name: "=1+1<b>",
    remoteId: "</td><script>1</script>",
    subscriberId: "a\u202eb",
  };
  await bind(site, client);
  await search(page, markup);
  await page.getByRole("link", { name: colons(duidOf(client)) }).click();
  for (const text of [markup, client.remoteId, "0x61e280ae62"]) {
    await expect(page.getByRole("region", { name: "assignments" })).toContainText(text);
  }
  await expect(page.locator("main img, main script")).toHaveCount(0);
  await bind(site, { ...subscriber(67), interfaceId: '=HYPERLINK("x","y")' });
  await go(page, "Leases");
  const csv = await download(page, "Export CSV");
  expect(csv).toContain(`,"'=HYPERLINK(""x"",""y"")",`);
  expect(csv).not.toMatch(/,"?[=+@]|\u202e/);
  await page.getByLabel("MAC address").fill(client.mac);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("cell", { name: markup })).toHaveCount(2);
  await expect(page.locator("main img, main script, main b")).toHaveCount(0);
  const edited = site.write("edited.toml", NETWORK.replace("::53", "::57"));
  await site.apply(edited, "--note", `${markup}\u202e`);
  await page.getByRole("link", { name: "Network" }).click();
  await expect(page.getByRole("region", { name: "Table of versions" })).toContainText(`${markup}\\u202e`);
  await expect(page).toHaveTitle("Network · site-a · Leasehold");
});

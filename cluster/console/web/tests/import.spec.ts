// Imports of host reservations while other users and clients are active.
import { expect } from "@playwright/test";
import { download, expectUsable, go, press, runAction, screenshot, test, upload } from "./fixtures";

// Taking a lease would disturb the clients of other tests.
test.use({ cluster: "import" });

test("an import shows a new preview if another user has changed what it previewed", async ({ page, site }) => {
  const asOperator = (...args: string[]) => site.run("-c", "operator.toml", "hosts", ...args);
  const put = (name: string, last: number, ...more: string[]) =>
    asOperator(
      "add",
      name,
      "--replace",
      "--mac",
      `52:54:00:00:01:${last}`,
      "--address",
      `2001:db8:1::${last}`,
      ...more,
    );
  await put("same", 31, "--description", "first");
  await put("blocker", 33);

  const rows = [
    "name,mac,address,description",
    "same,52:54:00:00:01:31,2001:db8:1::31,first",
    "fresh,52:54:00:00:01:32,2001:db8:1::32,from the file",
    "blocked,52:54:00:00:01:34,2001:db8:1::33,",
  ];
  await go(page, "Hosts");
  await upload(page, "Import CSV", "hosts.csv", Buffer.from(rows.join("\n")));
  const dialog = page.getByRole("dialog");
  await expect(dialog).toContainText("1 to add, 0 to change, 1 unchanged, 0 skipped, 1 rejected");

  for (const [change, counts] of [
    [() => put("same", 31, "--description", "second"), "1 to add, 1 to change, 0 unchanged, 0 skipped, 1 rejected"],
    [() => put("fresh", 35), "0 to add, 2 to change, 0 unchanged, 0 skipped, 1 rejected"],
    [() => asOperator("remove", "blocker"), "1 to add, 2 to change, 0 unchanged, 0 skipped, 0 rejected"],
  ] as const) {
    await change();
    const theirs = await asOperator("export");
    await press(page, "Import");
    await expect(dialog).toContainText(counts);
    await expect(dialog.getByRole("alert")).toContainText(/Nothing was imported.*Check the new preview/);
    await expect(dialog.getByRole("button", { name: "Import" })).toBeEnabled();
    expect(await asOperator("export")).toBe(theirs);
  }
  await expect(dialog).toContainText("second → first");
  await expectUsable(page);

  // A change to another host does not matter.
  await put("unrelated", 36);
  await press(page, "Import");
  await expect(page.getByText("Import: hosts.csv. Done.")).toBeVisible();
  await expect(page.getByRole("row", { name: /^fresh/ })).toContainText("2001:db8:1::32");

  // The audit log has what the import overwrote.
  await go(page, "Audit");
  const changes = [
    "same changed (description)",
    "fresh changed (MAC address, addresses or prefixes, description)",
    "blocked added (2001:db8:1::33)",
  ].join(", ");
  await expect(page.getByRole("row", { name: changes })).toContainText("Save hosts");
  await screenshot(page, "audit-hosts");
  const saved = await download(page, `Save previous hosts: ${changes}`);
  await go(page, "Hosts");
  await upload(page, "Import CSV", "saved.json", Buffer.from(saved));
  await expect(dialog).toContainText("0 to add, 2 to change");
  await press(page, "Import");
  await expect(page.getByRole("row", { name: /^same/ })).toContainText("second");
  await expect(page.getByRole("row", { name: /^fresh/ })).toContainText("2001:db8:1::35");
  await asOperator("remove", "same", "fresh", "blocked", "unrelated");
});

test("the preview of an import shows a row that would take a lease", async ({ page, site }) => {
  const leases = () => site.admin("leases", "--pool", "access-addresses", "--state", "active", "--limit", "1");
  await expect.poll(leases).toHaveLength(1);
  const [{ address }] = await leases();

  await go(page, "Hosts");
  await upload(page, "Import CSV", "hosts.csv", Buffer.from(`name,mac,address\ntaker,52:54:00:00:01:41,${address}\n`));
  const dialog = page.getByRole("dialog");
  const row = dialog.getByRole("row", { name: /taker/ });
  await expect(row).toContainText(new RegExp(`rejected.*would lose ${address}`));

  await dialog.getByLabel("Allow clients to lose their leases").check();
  await expect(dialog).toContainText("1 to add, 0 to change, 0 unchanged, 0 skipped, 0 rejected");
  await expect(row).toContainText(`would lose ${address}`);
  await press(page, "Import");
  await expect(page.getByText("Import: hosts.csv. Done.")).toBeVisible();
  await runAction(page, "Remove", "taker");
});

import { expect } from "@playwright/test";
import { go, screenshot, test } from "./fixtures";

test("long values do not push the hosts' actions out of view", async ({ page, site }) => {
  const name = "a".repeat(60);
  await site.admin("hosts", "add", name, "--duid", `0002${"ab".repeat(100)}`, "--address", "2001:db8:1::a:b:c:d");
  await page.setViewportSize({ width: 1440, height: 900 });
  await go(page, "Hosts");
  const table = page.getByRole("region", { name: "Table of host reservations" });
  await expect(table).toContainText(name);
  expect(await table.evaluate(({ scrollWidth, clientWidth }) => scrollWidth - clientWidth)).toBe(0);
  await screenshot(page, "hosts");
  await site.admin("hosts", "remove", name);
});

test("on a phone the content starts on the first screen, also with findings", async ({ page, site }) => {
  await site.admin("frontend", "drain", "fe-b");
  await page.setViewportSize({ width: 375, height: 667 });
  await page.reload();
  await expect(page.getByRole("region", { name: "Needs action" })).toBeInViewport();
  await expect(page.getByText("Active leases")).toBeInViewport();
  for (const name of ["Links", "Leases", "Audit"]) {
    await go(page, name);
    await expect(page.getByRole("heading", { level: 1 })).toContainText(name);
    await expect(page.getByRole("row").nth(1), name).toBeInViewport();
    await screenshot(page, `first-screen-${name.toLowerCase()}`);
  }
  await site.admin("frontend", "undrain", "fe-b");
});

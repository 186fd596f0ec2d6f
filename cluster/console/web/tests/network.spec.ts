import { expect, type Page } from "@playwright/test";
import { download, expectUsable, fill, go, press, screenshot, test, upload } from "./fixtures";
import { NETWORK } from "./site";

const editor = (page: Page) => page.getByRole("textbox", { name: "Network file" });
const open = (page: Page, buffer: Buffer) => upload(page, "Open file", "site.toml", buffer);

async function type(page: Page, text: string) {
  await editor(page).press("Control+a");
  await page.keyboard.insertText(text);
}

test.beforeEach(async ({ page }) => {
  await go(page, "Network");
  await expect(editor(page)).toContainText("2001:db8::53");
});

test.afterEach(({ site }) => site.ensureHealthy());

test("errors are shown inline, and the corrected file can be reviewed and applied", async ({ page, site }) => {
  await type(page, NETWORK.replace("::53", "::54").replace("rapid_commit", "rapid_comit"));
  await expect(page.locator(".cm-line", { hasText: "rapid_comit" })).toHaveAttribute("data-message", /`rapid_commit`/);
  await expectUsable(page);
  await press(page, "Error on line 7");
  await page.keyboard.press("Shift+End");
  await page.keyboard.type("rapid_commit = true");
  await expect(page.getByText("0 errors")).toBeVisible();
  await go(page, "Pools");
  await go(page, "Network");
  const before = (await site.admin("status")).network_version;
  await press(page, "Review");
  await expect(page.getByRole("region", { name: "Changes" })).toContainText(/::54 added.*No client will lose/);
  expect((await site.admin("status")).network_version).toBe(before);
  await page.getByLabel("Change note").fill("a new resolver");
  await press(page, "Apply to site-a");
  await expect(page.getByText(`Network version ${before + 1} is active`)).toBeVisible();
  expect(JSON.stringify(await site.admin("network", "show"))).toContain("2001:db8::54");
  await expect(page.getByRole("row").nth(1)).toContainText("admina new resolver");

  await press(page, `Load ${before}`);
  await expect(editor(page)).toContainText("2001:db8::53");
  await press(page, "Review");
  await press(page, "Apply to site-a");
  await expect(page.getByText(`Network version ${before + 2} is active`)).toBeVisible();
  expect(JSON.stringify(await site.admin("network", "show"))).toContain("2001:db8::53");
});

test("an edit that affects clients requires confirmation", async ({ page, site }) => {
  await expect.poll(() => site.activeLeases()).toBeGreaterThan(0);
  const before = (await site.admin("status")).network_version;
  await type(page, NETWORK.replace("1::1:0/112", "1::2:0/112"));
  await press(page, "Review");
  await expect(page.getByRole("list", { name: "Impact on clients" })).toContainText(/access-addresses.*will expire/);
  await expectUsable(page);
  await press(page, "Apply to site-a");
  await expect(page.getByLabel("I understand that this change affects clients")).toBeFocused();
  await type(page, NETWORK);
  await expect(page.getByRole("button", { name: "Apply to site-a" })).toBeHidden();
  expect((await site.admin("status")).network_version).toBe(before);
});

test("an edit that starts to affect clients after its review must be reviewed again", async ({ page, site }) => {
  const lab = `[[link]]\nname = "lab"\nprefixes = ["2001:db8:3::/64"]\n[[pool]]\nname = "lab"\nlink = "lab"\naddresses = "2001:db8:3::/64"`;
  const withLab = `${NETWORK.replace(`["guest-addresses"`, `["lab", "guest-addresses"`)}${lab}`;
  const { version } = await site.apply(site.write("lab.toml", withLab));
  await expect(page.getByText(`Version ${version}.`)).toBeVisible();
  await type(page, NETWORK);
  await press(page, "Review");
  await expect(page.getByText("No client will lose")).toBeVisible();
  await site.run(...site.load("2001:db8:3::1"), "--clients", "3");
  await expect.poll(() => site.admin("leases", "--pool", "lab")).toHaveLength(3);
  await press(page, "Apply to site-a");
  await expect(page.getByRole("alert")).toContainText("Nothing was changed");
  await press(page, "Review");
  await page.getByLabel("I understand that this change affects clients").check();
  await press(page, "Apply to site-a");
  await expect(page.getByText(`Network version ${version + 1} is active`)).toBeVisible();
});

test("an edit does not overwrite a concurrent change", async ({ page, site }) => {
  await type(page, NETWORK.replace("::53", "::55"));
  await press(page, "Review");
  await expect(page.getByLabel("Change note")).toBeVisible();
  const { version } = await site.apply(site.write("other.toml", NETWORK.replace("::53", "::56")));
  await press(page, "Apply to site-a");
  await expect(page.getByRole("region", { name: "Changes" }).getByRole("alert")).toContainText("has changed");
  await expect(page.getByText(`admin applied version ${version} while you were editing`)).toBeVisible();
  await press(page, "Keep my draft");
  await expect(page.getByText("while you were editing")).toBeHidden();
  await press(page, "Review");
  await expect(page.getByRole("region", { name: "Changes" })).toContainText(/::55 added.*::56 removed/);
});

test("a UTF-16 file with CRLF can be opened, and is saved with its comments", async ({ page }) => {
  const text = `# Büro\n${NETWORK}`;
  await open(page, Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le"));
  await expect(editor(page)).toContainText("# Büro");
  expect(await download(page, "Save to file")).toBe(text);
  page.once("dialog", (dialog) => dialog.dismiss());
  await press(page, "Load active version");
  page.once("dialog", (dialog) => dialog.accept());
  await open(page, Buffer.from(NETWORK.replace("guests", "gäste"), "latin1"));
  await expect(page.getByRole("alert")).toContainText("site.toml: line 11: invalid UTF-8");
  await expect(editor(page)).toContainText("# Büro");
});

test("the link form produces a reviewed change that keeps comments and included files", async ({ page, site }) => {
  site.write("annex.toml", '# Leased until June\r\n[[link]]\r\nname = "annex"\r\nprefixes = ["2001:db8:5::/64"]\r\n');
  const file = site.write("main.toml", `# Site A\ninclude = ["annex.toml"]\n\n${NETWORK}`);
  const { version } = await site.apply(file);
  await expect(editor(page)).toContainText("# Site A");
  await press(page, "Add link");
  await fill(page, {
    Name: "guests",
    "On-link prefixes": "2001:db8:4::/64",
    "Address pool": "2001:db8:4::/64",
    "Prefix pool": "2001:db8:400::/40",
  });
  await page.keyboard.press("Enter");
  await expect(page.getByRole("dialog").getByRole("alert")).toContainText("exists");
  await fill(page, { Name: "branch" });
  await page.keyboard.press("Enter");
  await expect(page.getByRole("region", { name: "Changes" })).toContainText(/branch-prefixes.*No client will lose/s);
  expect((await site.admin("status")).network_version).toBe(version);
  await screenshot(page, "network");
  await press(page, "Apply to site-a");
  await expect(page.getByText(`Network version ${version + 1} is active`)).toBeVisible();

  await page.getByRole("combobox", { name: "File" }).selectOption("annex.toml");
  await editor(page).press("End");
  await page.keyboard.insertText(" 2030");
  await press(page, "Review");
  await expect(page.getByText("Only comments or layout change")).toBeVisible();
  await press(page, "Apply to site-a");
  await expect
    .poll(async () => JSON.stringify(await site.admin("network", "show", "--source")))
    .toMatch(/# Site A.*branch.*until June 2030/);
});

test("a comment that was changed elsewhere appears on return, or as a conflict with an edit", async ({
  page,
  site,
}) => {
  const comment = (text: string) => site.apply(site.write("commented.toml", `# ${text}\n${NETWORK}`));
  await go(page, "Pools");
  await comment("first");
  await go(page, "Network");
  await expect(editor(page)).toContainText("# first");

  await type(page, NETWORK.replace("::53", "::55"));
  await comment("second");
  await page.evaluate(() => dispatchEvent(new Event("focus")));
  await expect(page.getByText("applied a change while you were editing")).toBeVisible();
  await expect(editor(page)).toContainText("::55");
});

test("a link that is added to a file with only `frontends` names no relationship", async ({ page, site }) => {
  const short = NETWORK.replace(/\[\[relationship\]\][^#]*(?=\[names\])/, "");
  await site.apply(site.write("short.toml", `frontends = ["fe-a", "fe-b"]\n${short}`));
  await expect(editor(page)).toContainText("frontends");
  await press(page, "Add link");
  await fill(page, { Name: "branch", "On-link prefixes": "2001:db8:4::/64", "Address pool": "2001:db8:4::/64" });
  await page.keyboard.press("Enter");
  await expect(page.getByRole("region", { name: "Changes" })).toContainText("branch-addresses");
  expect(await download(page, "Save to file")).not.toContain("relationship");
});

import { expect, type Page } from "@playwright/test";
import { expectUsable, go, holdPolls, press, runAction, screenshot, search, stateOf, test } from "./fixtures";
import { ISSUER, PROXY, startProxy } from "./proxy";

const DRAIN = `${PROXY}/v1/frontends/fe-b/drain`;

test.use({ store: "store-1" });

let stop: (() => Promise<void>) | undefined;
test.beforeAll(async ({ site }) => {
  stop = await startProxy(site);
});
test.afterAll(() => stop?.());

async function signIn(page: Page, user: string) {
  await expect(() => page.goto(PROXY)).toPass({ timeout: 30_000 });
  await page.getByRole("textbox").fill(user);
  await page.keyboard.press("Enter");
}

test("a user signs in with OpenID Connect, and the audit log names them", async ({ page }) => {
  await signIn(page, "Ada");
  await expect(page.getByText("Ada@example.net (admin)")).toBeVisible();
  await go(page, "Overview");
  await runAction(page, "Drain", "fe-b");
  await runAction(page, "Undrain", "fe-b");

  await go(page, "Audit");
  await expect(page.getByRole("row").nth(1)).toContainText("Ada@example.net (admin)Drain frontendfe-b");
  await screenshot(page, "audit");
  await page.getByLabel("Filter").fill("ada@");
  await expect(page.getByRole("row")).toHaveCount(3);
  await expectUsable(page);

  await search(page, "02:00:5e:99:99:99");
  await press(page, "Start trace");
  await expect(page.getByRole("log")).toContainText("fe-a is tracing");

  // The browser sends the proxy's cookie with a form on another port.
  const other = await page.context().newPage();
  await other.goto(`${ISSUER}/interaction/other`);
  await other.setContent(`<form method=post action="${DRAIN}"><button>Send</button></form>`);
  const [response] = await Promise.all([other.waitForResponse(DRAIN), press(other, "Send")]);
  expect(await response.json()).toMatchObject({ status: 403, code: "cross_origin" });

  await other.goto(`${PROXY}/oidc?logout=`);
  await expect(page.getByRole("alert")).toContainText("Your session has ended");
  await expect(page.getByLabel("API token")).toBeHidden();
  await press(page, "Sign in again");
  await expect(page.getByText("Ada@example.net (admin)")).toBeVisible();
});

test("a prefix in a path reaches the API", async ({ page }) => {
  await signIn(page, "Ada");
  const response = await page.request.get(`${PROXY}/v1/leases/2001:db8:77::%2F56`);
  expect(await response.json()).toMatchObject({ code: "not_found" });
});

test("users cannot choose their own name or groups", async ({ page }) => {
  await page.context().setExtraHTTPHeaders({
    "X-Forwarded-User": "Ada",
    "X-Forwarded-Groups": "dhcp-admins",
    OIDC_CLAIM_groups: "dhcp-admins",
  });
  await signIn(page, "hal");
  await expect(page.getByText("hal@example.net (viewer)")).toBeVisible();
  await expect(page.getByRole("link", { name: "Audit" })).toBeHidden();
  expect(await (await page.request.post(DRAIN)).json()).toMatchObject({ code: "permission_denied" });

  await page.goto("about:blank");
  await page.context().clearCookies();
  await signIn(page, "guest");
  await expect(page.getByRole("alert")).toContainText("uest@example.net is in no group that has a role");
  await expect(page.getByLabel("API token")).toBeHidden();
});

test("a change is refused after another user has signed in in a second tab", async ({ page }) => {
  await signIn(page, "Ada");
  await go(page, "Overview");
  await press(page, "Drain: fe-b");
  const release = await holdPolls(page);
  await page.context().clearCookies();
  const other = await page.context().newPage();
  await signIn(other, "Łucja");
  await expect(other.getByRole("banner")).toContainText("Łucja@example.net (admin)");

  const [response] = await Promise.all([page.waitForResponse(/\/drain/), press(page, "Drain")]);
  expect(response.status()).toBe(409);
  release();
  await expect(page.getByRole("banner")).toContainText("Łucja@example.net (admin)");
  await go(page, "Overview");
  await expect(stateOf(page, "fe-b")).toHaveText("up");
});

test("a draft survives signing in again only for the same user", async ({ page }) => {
  const editor = page.getByRole("textbox", { name: "Network file" });
  await signIn(page, "Ada");
  await go(page, "Network");
  await editor.press("#");

  for (const [user, text] of [
    ["Ada", /^#\[options]/],
    ["Łucja", /^\[options]/],
  ] as const) {
    await page.context().clearCookies();
    await expect(page.getByRole("alert")).toContainText("Your session has ended");
    const link = page.getByRole("link", { name: "sign in from a new tab" });
    const [other] = await Promise.all([page.context().waitForEvent("page"), link.click()]);
    await other.getByRole("textbox").fill(user);
    await other.keyboard.press("Enter");
    await expect(other.getByRole("banner")).toContainText(user);
    await other.close();

    await press(page, "Continue");
    await expect(page.getByRole("banner")).toContainText(user);
    await go(page, "Network");
    await expect(editor).toHaveText(text);
  }
});

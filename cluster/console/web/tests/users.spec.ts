// A tab acts only as the user in its header, and says truthfully whether that user is logged in.
import { expect, type Page, type Route } from "@playwright/test";
import { box, expectUsable, go, holdPolls, logIn, press, stateOf, test } from "./fixtures";

test.use({ store: "store-1" });

const NO_LEADER = "this node has had no leader for 5s";
const unavailable = (route: Route) =>
  route.fulfill({ status: 503, json: { status: 503, code: "unavailable", detail: NO_LEADER } });

const editorOf = (page: Page) => page.getByRole("textbox", { name: "Network file" });

/** Opens a second tab on the login page. */
async function secondTab(page: Page) {
  const other = await page.context().newPage();
  await other.goto(page.url());
  await expect(other.getByLabel("API token")).toBeVisible();
  return other;
}

test("a change is refused after another user has logged in in a second tab", async ({ page, site }) => {
  await site.admin("hosts", "add", "printer", "--mac", "52:54:00:00:09:01", "--address", "2001:db8:1::901");
  const other = await secondTab(page);
  await logIn(page, await site.token("alice", "admin"));
  await go(page, "Hosts");
  await press(page, "Remove: printer");
  await expect(page.getByRole("dialog")).toBeVisible();

  const release = await holdPolls(page);
  await logIn(other, await site.token("bob", "admin"));
  await expect(other.getByText("bob (admin)")).toBeVisible();
  const [response] = await Promise.all([
    page.waitForResponse((response) => response.request().method() === "DELETE"),
    press(page, "Remove"),
  ]);
  expect(response.status()).toBe(409);
  release();

  await expect(page.getByRole("banner")).toContainText("bob (admin)");
  await expect(page.getByRole("alert")).toContainText("This tab was reset");
  await expect(page.getByRole("dialog")).toBeHidden();
  await expectUsable(page);
  // Fails if the host is gone.
  await site.admin("hosts", "remove", "printer");
});

test("an idle tab follows a login in another tab, and drops its draft", async ({ page, site }) => {
  const other = await secondTab(page);
  await logIn(page, await site.token("alice", "admin"));
  await go(page, "Network");
  await editorOf(page).press("#");

  await logIn(other, await site.token("bob", "operator"));
  await expect(page.getByRole("banner")).toContainText("bob (operator)");
  await go(page, "Network");
  await expect(editorOf(page)).toHaveText(/^\[options]/);
});

test("the next user of a tab gets neither the draft nor the search of the previous one", async ({ page, site }) => {
  const token = await site.token("alice", "admin");
  await logIn(page, token);
  await go(page, "Network");
  await editorOf(page).press("#");
  await page.getByRole("searchbox").fill("a-subscriber");
  await page.keyboard.press("Enter");

  await site.admin("token", "revoke", token);
  await logIn(page, await site.token("bob", "admin"));
  await expect(page.getByRole("banner")).toContainText("bob (admin)");
  await expect.soft(page.getByRole("searchbox")).toBeEmpty();
  await go(page, "Network");
  await expect(editorOf(page)).toHaveText(/^\[options]/);
});

test("a failed logout is reported, even once the cookie is gone", async ({ page, site }) => {
  await logIn(page, await site.token("alice", "admin"));
  for (const [fail, detail] of [
    [unavailable, NO_LEADER],
    [(route: Route) => route.abort(), "cannot reach"],
  ] as const) {
    await page.route("**/v1/session", (route) =>
      route.request().method() === "DELETE" ? fail(route) : route.continue(),
    );
    await press(page, "Log out");
    await expect(page.getByRole("alert")).toContainText(new RegExp(`Logging out failed.*${detail}`));
    await expect(page.getByRole("banner")).toContainText("alice (admin)");
  }

  await page.context().clearCookies();
  await expect(page.getByLabel("API token")).toBeVisible();
  await expect(page.getByRole("alert")).toContainText("Logging out failed");
});

test("logging out of a session that has already ended succeeds", async ({ page, site }) => {
  const token = await site.token("alice", "admin");
  await logIn(page, token);
  await go(page, "Events");
  await holdPolls(page);
  await site.admin("token", "revoke", token);
  await Promise.all([page.waitForEvent("load"), press(page, "Log out")]);
  await expect(page.getByLabel("API token")).toBeVisible();
  await expect(page.getByRole("alert")).toBeHidden();
});

test("a node that serves only status shows why, and the pages recover", async ({ page, site }) => {
  await logIn(page, await site.token("alice", "admin"));
  await go(page, "Overview");
  await page.route(/\/v1\/(?!(session|status|health|nodes|frontends|pools)\b)/, unavailable);
  await page.reload();
  await expect(page.getByRole("main")).toContainText(NO_LEADER);
  await expect(box(page, "store-1")).toBeVisible();
  await go(page, "Leases");
  await expect(page.getByRole("alert").last()).toContainText("no leader for 5s");

  await page.unrouteAll();
  await expect(page.getByRole("table")).toContainText("2001:db8:1::");
  await expect(page.getByRole("alert")).toHaveCount(0);
  await go(page, "Links");
  await expect(page.getByRole("row", { name: /^access/ })).toContainText("2001:db8:f000::/44");
  await go(page, "Overview");
  await expect(stateOf(page, "fe-a")).toHaveText("up");
});

test("a session that cannot be checked for a while continues without a login", async ({ page, site }) => {
  await logIn(page, await site.token("alice", "admin"));
  await expect(page.getByRole("banner")).toContainText("alice (admin)");
  await page.route("**/v1/**", unavailable);
  await page.reload();
  await expect(page.getByRole("alert")).toContainText("no leader for 5s");
  await page.unrouteAll();
  await expect(page.getByRole("banner")).toContainText("alice (admin)");
});

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { test as base, expect, type Page, type Route } from "@playwright/test";
import axe from "axe-core";
import { Site } from "./site";

export const test = base.extend<{ store: string }, { cluster: string; site: Site; link: string }>({
  // The store node on whose login page the test starts. By default it starts in `leasehold console`, as admin.
  store: ["", { option: true }],
  // Tests with the same value share a cluster.
  cluster: ["shared", { option: true, scope: "worker" }],
  site: [
    async ({ cluster: _ }, use) => {
      const site = new Site();
      try {
        await site.setUp();
        await site.ensureHealthy();
        const renewing = ["--clients", "300", "--ia", "both", "--renew-interval", "3s", "--rate", "100/s"];
        site.start("load", [...site.load("2001:db8:1::1"), ...renewing, "--seed", "1", "--duration", "30m"]);
        await use(site);
      } finally {
        await site.tearDown();
      }
    },
    { scope: "worker", timeout: 150_000 },
  ],
  link: [
    ({ site }, use) => site.console("console", ["-c", "admin.toml", "--no-browser"]).then(use),
    { scope: "worker" },
  ],
  // Every test fails on a page error or a Content Security Policy violation.
  page: async ({ page, link, site, store }, use) => {
    const errors: string[] = [];
    page.on("pageerror", (error) => errors.push(error.message));
    page.on("console", (message) => /Content Security|Trusted/.test(message.text()) && errors.push(message.text()));
    await page.goto(store ? site.origin(store) : link);
    await expect(page.getByRole("heading", { name: store ? "Log in" : "Links" })).toBeVisible();
    if (!store) await go(page, "Overview");
    await use(page);
    expect(errors).toEqual([]);
  },
});

/** Follows a link. A click alone can return while the previous page is still shown, which the next locator would match. */
export async function go(page: Page, name: string) {
  const link = page.getByRole("link", { name, exact: true });
  const navigation = await link.evaluateHandle((anchor: HTMLAnchorElement) => {
    if (anchor.href === location.href) return {};
    return { finished: new Promise((resolve) => addEventListener("hashchange", resolve, { once: true })) };
  });

  await link.click();
  await navigation.evaluate(async ({ finished }) => {
    await finished;
  });
}

export const press = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();

export async function logIn(page: Page, token: string) {
  await page.getByLabel("API token").fill(token);
  await press(page, "Log in");
}

/** Holds back a tab's reads, so that it cannot notice a change by itself. Returns a function that releases them. */
export async function holdPolls(page: Page) {
  let release = () => {};
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  // Polls run one after another, so no other is in flight once one has been held.
  await new Promise<void>((isHeld, fail) => {
    const hold = async (route: Route) => {
      if (/\/v1\/(status|nodes)\b/.test(route.request().url())) isHeld();
      if (route.request().method() === "GET") await released;
      await route.continue();
    };
    page.route(/\/v1\/(?!session)/, hold).catch(fail);
  });
  return release;
}

export async function fill(page: Page, fields: Record<string, string>) {
  for (const [name, text] of Object.entries(fields)) await page.getByRole("textbox", { name, exact: true }).fill(text);
}

export async function upload(page: Page, button: string, name: string, buffer: Buffer) {
  const [chooser] = await Promise.all([page.waitForEvent("filechooser"), press(page, button)]);
  await chooser.setFiles({ name, mimeType: "text/plain", buffer });
}

export async function download(page: Page, button: string) {
  const [file] = await Promise.all([page.waitForEvent("download"), press(page, button)]);
  return readFileSync(await file.path(), "utf8");
}

/** A store node, frontend or relationship in the topology diagram. */
export const box = (page: Page, name: string) =>
  page.getByRole("listitem").filter({ has: page.getByRole("heading", { name, exact: true }) });

export const stateOf = (page: Page, name: string) => box(page, name).locator(".tag");

export async function search(page: Page, text: string) {
  await page.getByRole("searchbox", { name: "Find a client" }).fill(text);
  await page.keyboard.press("Enter");
  await expect(page.getByText(`found for ${text}.`)).toBeVisible();
}

/** Clicks an action button and confirms the dialog. */
export async function runAction(page: Page, verb: string, subject: string) {
  await page.getByRole("button", { name: `${verb}: ${subject}` }).click();
  await page.getByRole("dialog").getByRole("button", { name: verb }).click();
  await expect(page.getByText(`${verb}: ${subject}. Done.`)).toBeVisible();
  await page.getByRole("button", { name: "Dismiss" }).click();
}

/** Checks the page against WCAG in both themes, and checks that it fits a phone screen. */
export async function expectUsable(page: Page) {
  await page.evaluate(`void (window.axe || (() => { ${axe.source} })())`);
  for (const [colorScheme, width] of [
    ["dark", 320],
    ["light", 1280],
  ] as const) {
    await page.emulateMedia({ colorScheme });
    await page.setViewportSize({ width, height: 900 });
    await expect.poll(() => page.evaluate(() => document.documentElement.scrollWidth)).toBeLessThanOrEqual(width);
    const { violations } = await page.evaluate<axe.AxeResults>(`axe.run({ resultTypes: ["violations"] })`);
    expect(violations.map(({ id, nodes }) => `${colorScheme} ${id}: ${nodes.map(({ html }) => html)}`)).toEqual([]);
  }
}

/** Saves screenshots at desktop and phone size if PICTURES is set to a directory. */
export async function screenshot(page: Page, name: string, fullPage = false) {
  const before = page.viewportSize();
  if (!process.env.PICTURES || !before) return;

  for (const [kind, width, height] of [
    ["console", 1440, 900],
    ["phone", 375, 667],
  ] as const) {
    await page.setViewportSize({ width, height });
    await page.screenshot({ path: join(process.env.PICTURES, `${kind}-${name}.png`), fullPage });
  }
  await page.setViewportSize(before);
}

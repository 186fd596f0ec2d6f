// Measures what each page costs, on the site that scripts/bench/interfaces.sh builds, and prints rows for its table.
// Usage: TOKEN=… node measure.ts ORIGIN STORE_PID
import { readFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium, type Locator, type Page } from "@playwright/test";
import config from "../playwright.config.ts";

const [origin, storePid] = process.argv.slice(2);
/** Some requests follow the first display, and are not repeated. */
const SETTLE_MS = 3000;
const OPEN_SECS = 12;
const TICK_MS = 10;

interface View {
  name: string;
  route: string;
  /** What the user does once the page has loaded. */
  act?: (page: Page) => Promise<void>;
  /** Appears with the page's data. */
  shows: (page: Page) => Locator;
}

const cell = (page: Page) => page.locator("td");
const pool = (page: Page) => page.locator(".pool");

const VIEWS: View[] = [
  { name: "Links", route: "", shows: cell },
  { name: "Link", route: "link/wifi", shows: (page) => page.locator("[aria-label='Table of leases'] td") },
  { name: "Overview", route: "overview", shows: pool },
  { name: "Pools", route: "pools", shows: pool },
  { name: "Pools by usage", route: "pools", act: (page) => page.getByLabel("Sort by usage").check(), shows: pool },
  { name: "Pools, most matching", route: "pools/vlan", shows: pool },
  { name: "Pools, none matching", route: "pools/nothing", shows: (page) => page.getByText("No pools found.") },
  {
    name: "Pool with ranges",
    route: "pools/wifi-prefixes",
    act: (page) => page.getByText("Show ranges").click(),
    shows: cell,
  },
  { name: "Leases", route: "leases", shows: cell },
  { name: "Hosts", route: "hosts", shows: cell },
  { name: "Clients", route: "clients/02:ff:ff:00:00:0a", shows: cell },
  { name: "Client", route: "client/0003000102ffff00000a", shows: (page) => page.getByText("2001:db8:ffff::1:a") },
  { name: "Events", route: "events", shows: (page) => page.locator("main time, main td, main li") },
  { name: "Audit", route: "audit", shows: cell },
  { name: "Network", route: "network", shows: (page) => page.locator(".cm-line") },
];

function storeCpuMs(): number {
  const [user, system] = readFileSync(`/proc/${storePid}/stat`, "utf8").split(" ").slice(13);
  return (Number(user) + Number(system)) * TICK_MS;
}

/** Returns a function that reads the totals so far. The tab's CPU time is that of its main thread. */
async function startCounting(page: Page) {
  const devTools = await page.context().newCDPSession(page);
  await devTools.send("Network.enable");
  await devTools.send("Performance.enable", { timeDomain: "threadTicks" });
  const calls = new Set<string>();
  let bytes = 0;
  devTools.on("Network.requestWillBeSent", ({ requestId, request }) => {
    if (request.url.includes("/v1/")) calls.add(requestId);
  });
  devTools.on("Network.dataReceived", ({ requestId, dataLength }) => {
    if (calls.has(requestId)) bytes += dataLength;
  });
  return async () => {
    const { metrics } = await devTools.send("Performance.getMetrics");
    const tabMs = 1000 * (metrics.find(({ name }) => name === "TaskDuration")?.value ?? 0);
    return { tabMs, storeMs: storeCpuMs(), bytes, requests: calls.size };
  };
}

type Totals = Record<"tabMs" | "storeMs" | "bytes" | "requests", number>;

function printRow(name: string, wall: string, before: Totals, after: Totals, divisor = 1) {
  const used = (key: keyof Totals) => (after[key] - before[key]) / divisor;
  const cpu = [used("tabMs") + used("storeMs"), used("storeMs")].map((ms) => ms.toFixed(1));
  console.log([name, wall, ...cpu, Math.round(used("bytes")), +used("requests").toFixed(1)].join("\t"));
}

const browser = await chromium.launch(config.use?.launchOptions);
for (const { name, route, act, shows } of VIEWS) {
  const extraHTTPHeaders = { Authorization: `Bearer ${process.env.TOKEN}` };
  const page = await browser.newPage({ ignoreHTTPSErrors: true, extraHTTPHeaders });
  page.setDefaultTimeout(120_000);
  const totals = await startCounting(page);

  const [start, startedAt] = [await totals(), performance.now()];
  await page.goto(`${origin}/#/${route}`);
  await act?.(page);
  await shows(page).first().waitFor();
  printRow(`${name}: first display`, (performance.now() - startedAt).toFixed(), start, await totals());

  await sleep(SETTLE_MS);
  const [settled, settledAt] = [await totals(), performance.now()];
  await sleep(OPEN_SECS * 1000);
  printRow(`${name}: each second`, "-", settled, await totals(), (performance.now() - settledAt) / 1000);
  await page.close();
}
await browser.close();

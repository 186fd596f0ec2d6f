// Lists leases, adds a host and prints the next lease change, with types from openapi-typescript.
// Usage: LEASEHOLD_TOKEN=... NODE_EXTRA_CA_CERTS=ca.pem node http-client.ts https://dhcp1.example.net:8547
import { createInterface } from "node:readline";
import { Readable } from "node:stream";
import type { ReadableStream } from "node:stream/web";
import createClient from "openapi-fetch";
import type { components, paths } from "./leasehold.js";

const headers = { Authorization: `Bearer ${process.env.LEASEHOLD_TOKEN}` };
const client = createClient<paths>({ baseUrl: process.argv[2], headers });

const page = await client.GET("/v1/leases", { params: { query: { state: "active" } } });
if (page.error) throw new Error(page.error.detail);
for (const lease of page.data.items) console.log("listed", lease.address, lease.state);

const outcome = await client.PUT("/v1/hosts/{name}", {
  params: { path: { name: "camera" } },
  body: { mac: "52:54:00:00:00:21", addresses: ["2001:db8:1::21"] },
});
if (outcome.error) throw new Error(outcome.error.detail);
console.log(`host changed: ${outcome.data.changed}`);

const watch = await client.GET("/v1/watch/leases", { parseAs: "stream" });
if (watch.error) throw new Error(watch.error.detail);
for await (const line of createInterface(Readable.fromWeb(watch.data as ReadableStream))) {
  const changes: components["schemas"]["v1.HeldLease"][] = line.startsWith("data:") && JSON.parse(line.slice(5)).leases;
  const lease = changes?.[0]?.resource;
  if (lease) {
    console.log("changed", lease.address, lease.state, lease.mac);
    process.exit();
  }
}

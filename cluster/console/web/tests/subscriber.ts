// A relayed DHCPv6 client with configurable identifiers (RFC 9915 §§8, 9 and 21).
import { randomBytes } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { expect } from "@playwright/test";
import { FRONTENDS, type Site } from "./site";

export interface Subscriber {
  /** Twelve hexadecimal digits. */
  mac: string;
  name: string;
  interfaceId: string;
  remoteId: string;
  subscriberId: string;
}

const hex = (digits: string) => Buffer.from(digits, "hex");

function option(code: number, ...parts: (Buffer | string)[]): Buffer {
  const [head, data] = [Buffer.alloc(4), Buffer.concat(parts.map((part) => Buffer.from(part)))];
  head.writeUInt16BE(code);
  head.writeUInt16BE(data.length, 2);
  return Buffer.concat([head, data]);
}

/** A DUID-EN, so that a search by hardware address cannot match the DUID. */
export const duidOf = ({ mac }: Subscriber) => `000200007ed9${Buffer.from(hex(mac).reverse()).toString("hex")}`;

/** Sends a Solicit with Rapid Commit for an address and a prefix, from fe80::1:N for a hardware address that ends in N. */
export async function solicit(site: Site, client: Subscriber, link = "20010db8000100000000000000000001") {
  const ia = hex("000000010000000000000000");
  const message = Buffer.concat([
    hex("01"),
    randomBytes(3),
    option(1, hex(duidOf(client))),
    option(3, ia),
    option(25, ia),
    option(6, hex("001700270052")),
    option(8, hex("0000")),
    option(14),
    option(20),
    option(39, Buffer.from([0, client.name.length]), client.name),
  ]);
  const forward = Buffer.concat([
    hex(`0c00${link}fe80${`1${client.mac.slice(-4)}`.padStart(28, "0")}`),
    option(18, client.interfaceId),
    option(37, hex("00007ed9"), client.remoteId),
    option(38, client.subscriberId),
    option(79, hex(`0001${client.mac}`)),
    option(135, hex("0000")),
    option(9, message),
  ]);
  const socket = createSocket("udp6");
  await once(socket.bind(0, "::1"), "listening");
  for (const name of FRONTENDS) await new Promise((sent) => socket.send(forward, site.port(name), "::1", sent));
  socket.close();
}

/** Solicits until the store has both leases. Returns the address and the prefix. */
export async function bind(site: Site, client: Subscriber): Promise<[string, string]> {
  let leases: { address: string }[] = [];
  await expect(async () => {
    await solicit(site, client);
    leases = await site.admin("leases", "--duid", duidOf(client), "--state", "active");
    expect(leases).toHaveLength(2);
  }).toPass({ timeout: 30_000 });
  return leases.map(({ address }) => address) as [string, string];
}

export const subscriber = (number: number): Subscriber => ({
  mac: `02005e10${number.toString(16).padStart(4, "0")}`,
  name: `router-${number}`,
  interfaceId: `ge-0/0/${number}`,
  remoteId: `olt-3:${number}`,
  subscriberId: `contract-${number}`,
});

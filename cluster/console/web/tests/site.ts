// Three store nodes, two frontends and consoles: real processes on loopback, with certificates.
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer as createHttpServer } from "node:http";
import { createServer, type Server } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { promisify } from "node:util";
import { expect } from "@playwright/test";

export const BINARY = process.env.LEASEHOLD ?? "leasehold";
export const STORES = ["store-1", "store-2", "store-3"];
export const FRONTENDS = ["fe-a", "fe-b"];

/** Below the ephemeral range, so that no port is taken while its node is down. */
const DNS_PORT = 10_000 + (process.pid % 1100) * 20;
const HOOK_PORT = DNS_PORT + 1;
export const PROXY_PORT = DNS_PORT + 18;
export const PROVIDER_PORT = DNS_PORT + 19;

/** With the default timeout, a busy machine causes one election after another. */
const RAFT = `[raft]\nsilence = "3s"`;

/** A code block of the sign-on guide. */
export function signOnExample(language: string): string {
  const guide = readFileSync(new URL("../../../../docs/guides/sign-on.md", import.meta.url), "utf8");
  return (
    guide
      .split("```")
      .find((block) => block.startsWith(language))
      ?.slice(language.length) ?? ""
  );
}

export const NETWORK = `[options]
dns_servers = ["2001:db8::53"]

[[link]]
name = "access"
prefixes = ["2001:db8:1::/64"]
rapid_commit = true
reconfigure = true

[[link]]
name = "guests"
prefixes = ["2001:db8:2::/64"]

[[pool]]
name = "access-addresses"
link = "access"
addresses = "2001:db8:1::1:0/112"

[[pool]]
name = "access-prefixes"
link = "access"
prefixes = "2001:db8:f000::/44"
delegated_length = 56

[[pool]]
name = "guest-addresses"
link = "guests"
addresses = "2001:db8:2::100/120"
range_size = 32

[[relationship]]
name = "homes"
primary = "fe-a"
secondary = "fe-b"
pools = ["access-addresses", "access-prefixes"]
buckets = "hot-standby"

[[relationship]]
name = "visitors"
primary = "fe-b"
secondary = "fe-a"
pools = ["guest-addresses"]
buckets = "load-balancing"

[names]
domain = "example.org"
update = "both"

[[zone]]
name = "example.org"
servers = ["[::1]:${DNS_PORT}"]
`;

/** Accepts updates, except for the name `unwelcome`. The store keeps names only where it sends updates. */
function startDns(): Server {
  const answer = (update: Buffer) =>
    Buffer.from([0, 12, ...update.subarray(2, 4), 0xa8, update.includes("unwelcome") ? 5 : 0, ...Array(8).fill(0)]);
  const server = createServer((socket) =>
    socket.on("error", () => {}).on("data", (update: Buffer) => socket.write(answer(update))),
  );
  return server.listen(DNS_PORT, "::1");
}

export class Site {
  readonly dir = mkdtempSync(join(tmpdir(), "leasehold-console-"));
  private readonly running = new Map<string, ChildProcess>();
  private servers?: Server[];
  /** What the webhook's receiver responds with. */
  hookStatus = 204;
  /** What the outside system answers to every lookup. */
  answer = {};

  /** `number` is 0 or 1. Sites with different numbers can run concurrently. Only site 0 serves HTTP. */
  constructor(private readonly number = 0) {}

  port = (node: string) => DNS_PORT + 2 + this.number * 8 + [...STORES, ...FRONTENDS].indexOf(node);

  origin = (store: string) => `https://127.0.0.1:${this.port(store) + 5}`;

  async token(name: string, role: string): Promise<string> {
    return (await this.run("token", "create", "-c", "admin.toml", "--api", "--name", name, "--role", role)).trim();
  }

  async run(...args: string[]): Promise<string> {
    return (await promisify(execFile)(BINARY, args, { cwd: this.dir })).stdout;
  }

  async admin(...args: string[]) {
    return JSON.parse(await this.run("-c", "admin.toml", "--output", "json", ...args));
  }

  async activeLeases() {
    const counts: { state: string; count: number }[] = (await this.admin("status")).leases;
    return counts.find(({ state }) => state === "active")?.count;
  }

  write(name: string, content: string | Buffer): string {
    writeFileSync(join(this.dir, name), content, { mode: 0o600 });
    return join(this.dir, name);
  }

  async setUp() {
    await this.run("certs", "init", "--dir", "certs", "--cluster", "site-a");
    const address = (node: string) => `"[::1]:${this.port(node)}"`;
    const store = `store = [${STORES.map(address)}]`;
    const write = async (file: string, role: string, name: string, text: string) => {
      const host = role === "store" ? ["--host", "localhost"] : [];
      await this.run("certs", "issue", "--dir", "certs", "--role", role, "--name", name, ...host);
      const own = `cert = "certs/${role}-${name}.pem"\nkey = "certs/${role}-${name}.key"`;
      this.write(`${file}.toml`, `${text}\n[tls]\nca = "certs/ca.pem"\ncrl = "certs/crl.pem"\n${own}\n`);
    };
    const members = STORES.map((node) => `[[store.node]]\nname = "${node}"\naddress = ${address(node)}\n`).join("");
    const secret = this.write("hook.secret", `whsec_${"test".repeat(8)}`);
    const hook = `[[hook]]\nname = "billing"\nurl = "http://[::1]:${HOOK_PORT}/"\nsecret_file = "${secret}"`;
    const lookup = `[[lookup]]\nname = "crm"\nurl = "http://[::1]:${HOOK_PORT}/crm"\nsecret_file = "${secret}"`;
    for (const name of STORES) {
      const http = this.number ? "" : `[http]\nlisten = "${new URL(this.origin(name)).host}"${signOnExample("toml")}`;
      const own = `name = "${name}"\ncluster = "site-a"\ndata = "${name}.data"\nlisten = ${address(name)}`;
      await write(
        name,
        "store",
        name,
        `[store]\n${own}\n${members}${RAFT}\n[history]\nkeep = "1d"\n${http}\n${hook}\n${lookup}`,
      );
    }
    for (const name of FRONTENDS) {
      const listen = `listen_address = "::1"\nlisten_port = ${this.port(name)}\nlock_file = "${name}.lock"`;
      await write(name, "frontend", name, `[frontend]\nname = "${name}"\ncluster = "site-a"\n${listen}\n${store}`);
    }
    for (const role of ["admin", "operator", "viewer"]) await write(role, role, role, `[admin]\n${store}`);
    this.startNodes();
    await expect(() => this.admin("status")).toPass({ timeout: 60_000 });
  }

  private startNodes() {
    for (const name of [...STORES, ...FRONTENDS].filter((name) => !this.running.has(name))) {
      this.start(name, [STORES.includes(name) ? "store" : "frontend", "-c", `${name}.toml`]);
    }
  }

  /** Applies a network file, whatever earlier tests have edited or leased. */
  async apply(file: string, ...more: string[]) {
    const version = `${(await this.admin("status")).network_version}`;
    return this.admin("network", "apply", file, "--expected-version", version, "--allow-lease-loss", ...more);
  }

  /** Starts any stopped nodes, applies NETWORK and waits until the cluster is healthy. */
  async ensureHealthy() {
    this.startNodes();
    this.servers ??= [
      startDns(),
      createHttpServer(({ url }, response) =>
        url === "/crm" ? response.end(JSON.stringify(this.answer)) : response.writeHead(this.hookStatus).end(),
      ).listen(HOOK_PORT, "::1"),
    ];
    const file = this.write("network.toml", NETWORK);
    await expect(() => this.apply(file)).toPass({ timeout: 60_000 });
    await expect(async () => {
      const { relationships } = await this.admin("status");
      expect(relationships).toMatchObject([{ state: "NORMAL" }, { state: "NORMAL" }]);
      expect(await this.admin("nodes")).toMatchObject(STORES.map(() => ({ reachable: true })));
    }).toPass({ timeout: 60_000, intervals: [200] });
  }

  start(name: string, args: string[], env = {}): ChildProcess {
    const log = openSync(join(this.dir, `${name}.log`), "a");
    const stdout = args[0] === "console" ? "pipe" : log;
    const options = { cwd: this.dir, env: { ...process.env, ...env } };
    const child = spawn(BINARY, args, { ...options, stdio: ["ignore", stdout, log] });
    this.running.set(name, child);
    child.on("exit", () => this.running.delete(name));
    return child;
  }

  /** Starts a console, and returns its link. */
  async console(name: string, args: string[], env = {}): Promise<string> {
    const { stdout } = this.start(name, ["console", ...args], env);
    for await (const link of createInterface(stdout as NodeJS.ReadableStream)) return link;
    throw new Error(`the console ${name} printed no link`);
  }

  /** Base arguments for `leasehold load` on a link. */
  load(linkAddress: string): string[] {
    const servers = FRONTENDS.flatMap((name) => ["--server", `[::1]:${this.port(name)}`]);
    return ["load", "--relay", "--link-address", linkAddress, ...servers];
  }

  /** Returns the exit code. */
  async kill(name: string, signal: NodeJS.Signals = "SIGKILL") {
    const child = this.running.get(name);
    return child?.kill(signal) && (await once(child, "exit"))[0];
  }

  async tearDown() {
    await Promise.all([...this.running.keys()].map((name) => this.kill(name)));
    for (const server of this.servers ?? []) server.close();
    rmSync(this.dir, { recursive: true });
  }
}

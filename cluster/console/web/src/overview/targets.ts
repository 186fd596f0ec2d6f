// The pages that show or fix each kind of finding.
import type { Finding, Network } from "../cluster";
import { href } from "../route";

type Target = [label: string, href: string];

const EDIT: Target = ["Edit the network", href("network")];
const POOLS: Target = ["Show the pools", href("pools")];
const NODES: Target = ["Show the nodes", href("overview")];
const FIND: Target = ["Find a client", href("clients")];
const EVENTS: Target = ["Show the events", href("events")];
const ANSWERS: Target = ["Show the lookup answers", href("hosts", "source=lookup")];

/** By a finding's code, the code's first word, or its check, in that order. */
const TARGETS: Record<string, Target[]> = {
  no_network: [["Configure the network.", href("network")]],
  link_limit: [EDIT],
  unknown_link: [EDIT],
  relays_unrestricted: [EDIT],
  shared_line: [FIND],
  restore_hold: [POOLS],
  relay: [EDIT],
  clients: [FIND],
  lookup: [["Show the lookups", href("overview", "lookups")], ANSWERS],
  hook: [["Show the hooks", href("overview", "hooks")]],
  dns: [["Show the DNS updates", href("overview", "dns")]],
  pools: [POOLS, EDIT],
  ranges: [POOLS],
  frontends: [NODES, EVENTS],
  warnings: [EVENTS],
};

const NAMED_MAX = 3;

export function targetsOf({ code, check, details }: Finding, network: Network): Target[] {
  const general = TARGETS[code] ?? TARGETS[code.split("_")[0] ?? ""] ?? TARGETS[check] ?? [NODES];

  // A finding has its subjects only in its text, so look there for the names that the network defines.
  const mentions = details.join("\n").matchAll(/\b(pool|link) `?([\w.-]*\w)/g);
  const named = new Map<string, string>();
  for (const [, kind, name] of mentions) {
    const pool = kind === "pool" ? network.pool?.find((pool) => pool.name === name) : undefined;
    const link = kind === "link" ? network.link?.find((link) => link.name === name)?.name : pool?.link;
    if (pool) named.set(`Show pool ${name}`, href("pools", name));
    if (link) named.set(`Show link ${link}`, href("link", link));
    if (named.size >= NAMED_MAX) break;
  }
  return [...named, ...general];
}

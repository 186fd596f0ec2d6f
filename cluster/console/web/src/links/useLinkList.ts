// The list on the Links page. The network says which links to show, and the store is asked about only those.
import { useMemo, useState } from "react";
import { overlap, spanOf } from "../address";
import { getAll, useLoad } from "../api";
import { type ConfiguredPool, type Network, useCluster } from "../cluster";
import type { Order } from "../components/Table";
import { naturally } from "../format";
import { useRemembered } from "../remembered";
import { useSettled } from "../typing";
import { type LinkStatus, POLL_INTERVAL_MS, TONES } from "./state";

/** Up to this many links are all read and shown. */
const SMALL_SITE_MAX = 500;
const LINKS_SHOWN = 100;
/** Limits the length of a URL. */
const NAMES_PER_REQUEST = 100;

interface ConfiguredLink {
  name: string;
  description: string;
  prefixes: string[];
  configured: (ConfiguredPool & { name: string })[];
}

export type Row = ConfiguredLink & LinkStatus;

type Comparisons<T> = Record<string, (a: T, b: T) => number>;

const extent = ({ addresses, prefixes }: ConfiguredPool) => addresses ?? prefixes ?? "";
const byAddress = (a = "", b = "") => Number((spanOf(a)?.[0] ?? 0n) - (spanOf(b)?.[0] ?? 0n));

const BY_NETWORK: Comparisons<ConfiguredLink> = {
  Link: (a, b) => naturally(a.name, b.name),
  Description: (a, b) => naturally(a.description, b.description),
  Prefixes: (a, b) => byAddress(a.prefixes[0], b.prefixes[0]),
  Pools: (a, b) => byAddress(extent(a.configured[0] ?? {}), extent(b.configured[0] ?? {})),
};

/** These orders need the status of every link that matches. */
export const BY_STATUS: Comparisons<LinkStatus> = {
  State: (a, b) => Object.keys(TONES).indexOf(a.state) - Object.keys(TONES).indexOf(b.state),
  Usage: (a, b) => a.usage_percent - b.usage_percent,
  "In use": (a, b) => a.in_use - b.in_use,
};

/** Keeps the order of equal links, and of all if the column is not among `comparisons`. */
function sorted<T>(links: T[], comparisons: Comparisons<T>, { column, isDescending }: Order): T[] {
  return links.toSorted((a, b) => (isDescending ? -1 : 1) * (comparisons[column]?.(a, b) ?? 0));
}

function linksOf({ link = [], pool = [] }: Network): ConfiguredLink[] {
  const links = new Map<string | undefined, ConfiguredLink>(
    link.map(({ name, description = "", prefixes = [] }) => [name, { name, description, prefixes, configured: [] }]),
  );
  for (const one of pool) links.get(one.link)?.configured.push(one);
  return [...links.values()].sort((a, b) => naturally(a.name, b.name));
}

/** Matches part of a name, description or prefix, or an address or prefix that overlaps the link or its pools. */
function matching(links: ConfiguredLink[], text: string): ConfiguredLink[] {
  const span = spanOf(text);
  return links.filter(({ name, description, prefixes, configured }) => {
    if (description.toLowerCase().includes(text)) return true;

    const extents = [...prefixes, ...configured.map(extent)];
    if (span && extents.some((extent) => overlap(spanOf(extent), span))) return true;
    return [name, ...configured.map((pool) => pool.name), ...extents].some((known) => known.includes(text));
  });
}

async function statusOf(links: ConfiguredLink[], signal: AbortSignal): Promise<LinkStatus[]> {
  const found: LinkStatus[] = [];
  for (let at = 0; at < links.length; at += NAMES_PER_REQUEST) {
    const name = links
      .slice(at, at + NAMES_PER_REQUEST)
      .map((link) => link.name)
      .join();
    found.push(...(await getAll<LinkStatus>("links", { name }, signal)));
  }
  return found;
}

/** Polls the first links that match `filter`. */
export function useLinkList(filter: string, order: Order) {
  const { network, networkVersion } = useCluster();
  const text = useSettled(filter.trim().toLowerCase());
  const all = useMemo(() => linksOf(network), [network]);
  const candidates = useMemo(() => sorted(matching(all, text), BY_NETWORK, order), [all, text, order]);
  const [pages, setPages] = useRemembered("pages", 1);
  const isSmall = all.length <= SMALL_SITE_MAX;
  const shown = isSmall ? SMALL_SITE_MAX : pages * LINKS_SHOWN;

  const needed = order.column in BY_STATUS ? candidates : candidates.slice(0, shown);
  const names = isSmall || needed.length > SMALL_SITE_MAX ? "all" : needed.map(({ name }) => name);
  const load = (signal: AbortSignal) =>
    names === "all" ? getAll<LinkStatus>("links", {}, signal) : statusOf(needed, signal);
  const { data, error } = useLoad(load, [networkVersion, names], POLL_INTERVAL_MS);

  // The previous rows stay until the next arrive, so that the table's buttons keep the focus.
  const rows = useMemo(() => {
    if (!data) return undefined;
    const statuses = new Map(data.map((status) => [status.name, status]));
    const known = candidates.flatMap((link) => {
      const status = statuses.get(link.name);
      return status ? { ...link, ...status } : [];
    });
    return sorted<Row>(known, BY_STATUS, order).slice(0, shown);
  }, [data, candidates, order, shown]);
  const [links, setLinks] = useState(rows);
  if (rows && rows !== links) setLinks(rows);

  return { links, matches: candidates.length, total: all.length, error, showMore: () => setPages(pages * 2) };
}

// The list on the Pools page. On a large site, it asks only for the pools that are shown.
import { useMemo } from "react";
import { get, getAll, type Page, problemOf, useLoad } from "../api";
import { type Pool, useCluster } from "../cluster";
import { naturally } from "../format";
import { useRemembered } from "../remembered";
import { useSettled } from "../typing";
import { configuredName, fullestFirst, mergePools } from "./usage";

const POLL_INTERVAL_MS = 3000;
const POOLS_SHOWN = 50;
/** Up to this many pools are read in full, which also allows listing them in natural order. */
const SMALL_SITE_MAX = 200;
/** Limits the length of a URL. */
const LINKS_MAX = 100;

type Named = { name: string; link?: string | null };

const matching = <T extends Named>(pools: T[], wanted: string) =>
  pools
    .filter(({ name, link }) => `${name} ${link ?? ""}`.toLowerCase().includes(wanted))
    .sort((a, b) => naturally(a.name, b.name));

/** Reads pools in the store's order until all parts of the first `shown` are known. */
async function firstPools(shown: number, signal: AbortSignal): Promise<Pool[]> {
  const pools: Pool[] = [];
  let cursor: string | null = null;
  do {
    const limit = Math.min(shown + 1 + pools.length, 10_000);
    const page: Page<Pool> = await get("pools", { limit, cursor }, signal);
    pools.push(...page.items);
    cursor = page.next_cursor;
  } while (cursor && new Set(pools.map(({ name }) => configuredName(name))).size <= shown);
  return pools;
}

/** Reads a superset of the `needed` pools. The store filters only by whole names. */
async function poolsFor(needed: Named[], wanted: string, signal: AbortSignal): Promise<Pool[]> {
  const links = [...new Set(needed.map(({ link }) => link))];
  if (links.length > LINKS_MAX) return getAll("pools", {}, signal);
  if (links.length > 0) return getAll("pools", { link: links.join() }, signal);

  // A retired pool is no longer in the network.
  try {
    return [await get<Pool>(`pools/${encodeURIComponent(wanted)}`, {}, signal)];
  } catch (error) {
    if (problemOf(error)?.status === 404) return [];
    throw error;
  }
}

/** Polls the first pools whose name or link contains `filter`. */
export function usePoolList(filter: string, byUsage: boolean) {
  const { network } = useCluster();
  const wanted = useSettled(filter.trim().toLowerCase());
  const configured = useMemo(() => matching(network.pool ?? [], wanted), [network, wanted]);
  const [shown, setShown] = useRemembered("shown", POOLS_SHOWN);

  const load = async (signal: AbortSignal) => {
    const arranged = (parts: Pool[]) => {
      const pools = matching(mergePools(parts), wanted);
      return byUsage ? fullestFirst(pools) : pools;
    };
    if ((network.pool?.length ?? 0) <= SMALL_SITE_MAX) return arranged(await getAll("pools", {}, signal));
    if (wanted) return arranged(await poolsFor(byUsage ? configured : configured.slice(0, shown), wanted, signal));
    if (byUsage) return arranged(await getAll("pools", { fullest: shown }, signal));
    return mergePools(await firstPools(shown, signal));
  };
  // `shown` is not an input, so that the list stays on the screen while it grows.
  const { data, error, refetch } = useLoad(load, [wanted, byUsage], POLL_INTERVAL_MS);
  const showMore = () => {
    setShown(shown * 2);
    refetch();
  };
  return { pools: data?.slice(0, shown), total: Math.max(configured.length, data?.length ?? 0), error, showMore };
}

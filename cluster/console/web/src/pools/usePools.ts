import { get, getAll, type Page, useLoad } from "../api";
import type { Pool } from "../cluster";
import { mergePools } from "./usage";

const POLL_INTERVAL_MS = 1000;

/** Polls the pools of a link. */
export function usePools(link: string) {
  const load = async (signal: AbortSignal) => mergePools(await getAll<Pool>("pools", { link }, signal));
  const { data, error } = useLoad(load, link, POLL_INTERVAL_MS);
  return { pools: data, error };
}

/** Polls the fullest pools, and how much is in use in all of them. */
export function useFullestPools(fullest: number) {
  const load = (signal: AbortSignal) => get<Page<Pool> & { total_in_use: number }>("pools", { fullest }, signal);
  const { data } = useLoad(load, fullest, POLL_INTERVAL_MS);
  return { pools: mergePools(data?.items ?? []), totalInUse: data?.total_in_use ?? null };
}

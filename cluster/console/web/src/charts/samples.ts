// The day of samples that the store keeps.
import { getAll, useLoad } from "../api";
import type { Traffic } from "../overview/frontends";

interface Sample {
  time: string;
  traffic: (Traffic & { frontend: string })[];
  in_use: number;
  pools: { name: string; in_use: number }[];
}

const POLL_INTERVAL_MS = 30_000;

/** With a link, each sample has the usage of its pools. */
export function useSamples(link?: string) {
  const { data = [] } = useLoad((signal) => getAll<Sample>("samples", { link }, signal), [link], POLL_INTERVAL_MS);
  return data.map((sample) => ({ ...sample, unix_ms: Date.parse(sample.time) }));
}

/** The last `minutes` in seconds of Unix time, but not much more than `times` cover. */
export function rangeOf(times: number[], minutes: number): [number, number] {
  const until = times.at(-1) ?? Date.now() / 1000;
  return [Math.max(until - minutes * 60, Math.min(times[0] ?? until, until - 60)), until];
}

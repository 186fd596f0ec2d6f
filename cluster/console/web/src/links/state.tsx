import { type ConfiguredPool, useCluster } from "../cluster";
import { words } from "../format";

export interface LinkStatus {
  name: string;
  description: string;
  prefixes: string[];
  pools: string[];
  in_use: number;
  usage_percent: number;
  state: string;
}

/** From the best to the worst. */
export const TONES: Record<string, string> = {
  no_pools: "",
  up: "good",
  nearly_full: "warn",
  degraded: "warn",
  full: "bad",
  down: "bad",
};

/** Reading the links makes the store describe their pools, so they are polled less often than the status. */
export const POLL_INTERVAL_MS = 3000;

export const poolText = ({ addresses, prefixes, delegated_length }: ConfiguredPool) =>
  addresses ?? `${prefixes} as /${delegated_length}`;

export function LinkState({ state }: { state: string }) {
  const current = useCluster().problem ? "unknown" : state;
  return <span className={`tag ${TONES[current] ?? ""}`}>{words(current)}</span>;
}

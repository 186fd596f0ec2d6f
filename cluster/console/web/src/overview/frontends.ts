// Derives a frontend's state, throughput and latency from what it reports.
import type { Activity, Frontend, FrontendInfo, Rates } from "../cluster";
import { LATENCY_MAX_US } from "../format";

/** The window for rates and latencies, on the frontend's clock. */
const WINDOW_MS = 5000;
/** As in proto/src/histogram.rs. */
const BUCKETS_US = [50, 100, 250, 500, 1e3, 2500, 5e3, 1e4, 25e3, 5e4, 1e5, 25e4, 5e5, 1e6, LATENCY_MAX_US];

// Keep consistent with `state_label` in cluster/admin/src/commands/frontends.rs.
function stateOf(info: FrontendInfo, hasNetwork: boolean): string {
  if (info.epoch === 0) return "never seen";
  if (info.removed) return "removed";
  if (info.closed) return "stopped";
  if (info.declared_down) return "declared down";
  if (info.proven_gone) return "terminated";
  if (info.ended) return "ended";
  if (info.draining) return info.heard === false ? "down (draining)" : info.ranges_granted ? "draining" : "drained";
  if (info.live) return info.links_down.length > 0 ? "link down" : "up";
  if (info.heard) return hasNetwork ? "not serving" : "waiting for configuration";
  return info.heard === null ? "down or not serving" : "down";
}

function ratesBetween(old: Activity, now: Activity): Rates {
  let total = 0;
  const cumulative = now.answer_times.map((count, at) => {
    total += count - (old.answer_times[at] ?? 0);
    return total;
  });
  const percentile = (share: number) =>
    total && (BUCKETS_US[cumulative.findIndex((below) => below >= total * share)] ?? Infinity);
  return {
    answers: Math.round((1000 * (now.answers - old.answers)) / (now.at_ms - old.at_ms)),
    waits_us: [percentile(0.5), percentile(0.99)],
  };
}

export function describeFrontend(info: FrontendInfo, previous: Frontend[], hasNetwork: boolean): Frontend {
  // Matching by epoch ensures that counters of different processes are never compared.
  let samples = previous.find((old) => old.info.epoch === info.epoch)?.samples ?? [];
  const now = info.activity;
  if (now) {
    const earlier = samples.filter(({ at_ms }) => at_ms < now.at_ms);
    samples = [...earlier.filter((old) => now.at_ms - old.at_ms <= WINDOW_MS || old === earlier.at(-1)), now];
  }
  return {
    info,
    state: stateOf(info, hasNetwork),
    is_heard: info.live || (info.heard ?? info.draining),
    samples,
    rates: info.live && now && samples[0] && samples[0] !== now ? ratesBetween(samples[0], now) : undefined,
  };
}

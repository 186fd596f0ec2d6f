import { useCluster } from "../cluster";
import { count } from "../format";
import { inUse, type MergedPool } from "../pools/usage";
import { Chart, type Values } from "./Chart";
import { rangeOf, useSamples } from "./samples";

/** The last day of a link's pools. */
export function LinkUsageChart({ link, pools }: { link: string; pools: MergedPool[] }) {
  const samples = useSamples(link);
  const ofPool = (name: string) => samples.map(({ pools }) => pools.find((pool) => pool.name === name)?.in_use ?? null);
  const series = pools
    .filter((pool) => !pool.retired)
    .map((pool): [string, Values] => [pool.name, [...ofPool(pool.name), inUse(pool)]]);
  return <UsageChart samples={samples} series={series} />;
}

/** The last day of the sum of all pools. */
export function TotalUsageChart({ inUse }: { inUse: number | null }) {
  const samples = useSamples();
  return <UsageChart samples={samples} series={[["All pools", [...samples.map(({ in_use }) => in_use), inUse]]]} />;
}

/** Each series has a value for each sample, and then the current one. */
function UsageChart({ samples, series }: { samples: { unix_ms: number }[]; series: [string, Values][] }) {
  const { updated } = useCluster();
  const past = samples.map(({ unix_ms }) => unix_ms);
  // The browser's clock may be behind the store's.
  const times = [...past, Math.max(Date.parse(updated), ...past)].map((unix_ms) => unix_ms / 1000);
  return (
    <section className="card" aria-labelledby="usage">
      <h2 id="usage">Pool usage</h2>
      <Chart
        title="Addresses and prefixes in use"
        {...{ times, series }}
        range={rangeOf(times, 24 * 60)}
        format={count}
      />
    </section>
  );
}

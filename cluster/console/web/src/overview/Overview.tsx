import { useEffect } from "react";
import { TrafficCharts } from "../charts/TrafficCharts";
import { TotalUsageChart } from "../charts/UsageChart";
import { activeIn, useCluster } from "../cluster";
import { Facts } from "../components/Table";
import { EventList } from "../Events";
import { count, rate } from "../format";
import { PoolRow } from "../pools/Pools";
import { fullestFirst } from "../pools/usage";
import { useFullestPools } from "../pools/usePools";
import { href } from "../route";
import { Health } from "./Health";
import { DnsUpdates, Hooks, Lookups } from "./Integrations";
import { Topology } from "./Topology";

const POOLS_SHOWN = 6;
const EVENTS_SHOWN = 8;

export function Overview({ section }: { section: string }) {
  const { status, network, problem, frontends, nodes, events } = useCluster();
  const { pools, totalInUse } = useFullestPools(POOLS_SHOWN);
  const rates = frontends.flatMap(({ rates }) => rates?.answers ?? []);
  const of = (good: unknown[], all: unknown[]) => (problem ? "?" : `${good.length} of ${all.length}`);
  const [frontendsUp, nodesUp] = [frontends.filter(({ is_heard }) => is_heard), nodes.filter((node) => node.reachable)];
  useEffect(() => {
    // Waits until the navigation has scrolled to the top.
    requestAnimationFrame(() => document.getElementById(section)?.scrollIntoView());
  }, [section]);
  return (
    <>
      <h1>Overview</h1>
      <Health />
      <div className="figures">
        <Facts
          facts={{
            "Active leases": count(activeIn(status.leases) + status.fixed_leases),
            "Replies/s": problem || rates.length === 0 ? "?" : rate(rates.reduce((a, b) => a + b)),
            "Frontends up": of(frontendsUp, frontends),
            "Store nodes up": of(nodesUp, nodes),
          }}
        />
      </div>
      <Topology />
      <TrafficCharts />
      <div className="halves">
        <section className="card" aria-labelledby="fullest">
          <h2 id="fullest">Fullest pools</h2>
          {fullestFirst(pools)
            .slice(0, POOLS_SHOWN)
            .map((pool) => (
              <a key={`${pool.name} ${pool.retired}`} className="pool" href={href("pools", pool.name)}>
                <PoolRow pool={pool} />
              </a>
            ))}
          <a href={href("pools")}>All pools</a>
        </section>
        <section className="card" aria-labelledby="latest">
          <h2 id="latest">Recent events</h2>
          <EventList events={events.slice(0, EVENTS_SHOWN)} />
          <a href={href("events")}>More events</a>
        </section>
      </div>
      <div className="halves">
        <TotalUsageChart inUse={totalInUse} />
        {status.hooks.length > 0 && <Hooks />}
        {status.lookups.length > 0 && <Lookups />}
        {!!network.zone?.length && <DnsUpdates />}
      </div>
    </>
  );
}

import { useState } from "react";
import { get, useLoad } from "../api";
import { LinkUsageChart } from "../charts/UsageChart";
import { LeaseList } from "../clients/Leases";
import { useCluster } from "../cluster";
import { Problem } from "../components/Problem";
import { Facts, Table } from "../components/Table";
import { AddHost, HostList } from "../hosts/Hosts";
import { PoolRow } from "../pools/Pools";
import { usePools } from "../pools/usePools";
import { href, leasesHref } from "../route";
import { EditLink, linkPath, type WrittenLink } from "./forms";
import { LifetimeTable } from "./lifetimes";
import { optionRows } from "./options";
import { LinkState, type LinkStatus, POLL_INTERVAL_MS, poolText } from "./state";

export function Link({ name }: { name: string }) {
  const { status, network } = useCluster();
  const path = linkPath(name);
  const { data: link, error } = useLoad(
    (signal) => get<LinkStatus>(`${path}/status`, {}, signal),
    name,
    POLL_INTERVAL_MS,
  );
  const written = useLoad((signal) => get<WrittenLink>(path, {}, signal), [name, status.network_version]).data;
  // Reserving a lease changes the hosts, and changing a host can change the leases.
  const [[hostsRound, leasesRound], setRounds] = useState<[number, number]>([0, 0]);
  const reloadHosts = () => setRounds(([hosts, leases]) => [hosts + 1, leases]);
  const reloadLeases = () => setRounds(([hosts, leases]) => [hosts, leases + 1]);
  const { pools = [] } = usePools(name);
  const configured = network.pool?.filter((pool) => pool.link === name) ?? [];
  const options = [
    ...optionRows({ "the network": network.options, "this link": written?.options }),
    ...configured.flatMap((pool) => optionRows({ [`pool ${pool.name}`]: pool.options })),
  ];
  return (
    <>
      <div className="row spread">
        <div className="row">
          <h1>{`Link ${name}`}</h1>
          {link && <LinkState state={link.state} />}
        </div>
        {link && <EditLink name={name} />}
      </div>
      {link?.description && <p className="wraps">{link.description}</p>}
      <Problem>{error}</Problem>
      {link && (
        <>
          <div className="halves">
            <section className="card" aria-labelledby="pools">
              <h2 id="pools">Pools</h2>
              <Facts
                facts={{
                  "On-link prefixes": link.prefixes.join(", "),
                  Relationships: [
                    ...new Set(pools.flatMap(({ parts }) => parts.map((part) => part.relationship))),
                  ].join(", "),
                }}
              />
              {pools.map((pool) => (
                <a key={`${pool.name} ${pool.retired}`} className="pool" href={href("pools", pool.name)}>
                  <PoolRow pool={pool} />
                  <code className="quiet">
                    {configured.filter(({ name }) => name === pool.name && !pool.retired).map(poolText)}
                  </code>
                </a>
              ))}
              {configured.length > 0 && (
                <>
                  <h2>Lifetimes</h2>
                  <LifetimeTable pools={configured} />
                </>
              )}
              <h2>Options</h2>
              {options.length > 0 ? (
                <Table what="options" head={["Option", "Value", "Set for"]} rows={options} />
              ) : (
                <p className="quiet">No options.</p>
              )}
            </section>
            <LinkUsageChart link={name} pools={pools} />
          </div>
          <div className="row spread">
            <h2>Host reservations</h2>
            <AddHost link={name} onDone={() => setRounds(([hosts, leases]) => [hosts + 1, leases + 1])} />
          </div>
          <HostList key={`hosts ${hostsRound}`} query={{ link: name }} onChange={reloadLeases} />
          <div className="row spread">
            <h2>Leases</h2>
            <a href={leasesHref({ link: name })}>Filter and export</a>
          </div>
          <LeaseList key={`leases ${leasesRound}`} query={{ link: name }} onReserved={reloadHosts} />
        </>
      )}
    </>
  );
}

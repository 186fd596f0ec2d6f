// Polls the cluster's state, and keeps the recent history that the overview shows.
import { useEffect, useState } from "react";
import { connection, get, getAll, isUnavailable, messageOf } from "./api";
import type { Cluster, ClusterEvent, FrontendInfo, Network, Status, StoreNode } from "./cluster";
import { describeFrontend } from "./overview/frontends";

/** Frontends report their counters once a second. */
const POLL_INTERVAL_MS = 1000;
/** A poll that takes longer must not leave the page looking live. */
const SLOW_MS = 4000;
const TIMEOUT_MS = 30_000;
const POINTS_MAX = 3600;
const EVENTS_MAX = 200;

/** `failure` is why the leader could not be read, if that has been tried. */
async function fetchCluster(last?: Cluster, failure?: string): Promise<Cluster> {
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  const status = await get<Status>("status", { stale: !!failure }, signal);
  const problem = failure ?? (status.leader ? null : "the store has no leader");
  connection.isStale = !!problem;
  const isSame = last?.status.cluster_id === status.cluster_id && last.status.incarnation === status.incarnation;
  const old = isSame ? last : undefined;
  const version = status.network_version;
  const known: Network | undefined = version === 0 ? {} : version === old?.networkVersion ? old.network : undefined;
  // A node without a leader may serve only its status, which is still worth showing.
  let refusal: string | undefined;
  const withheld = (error: unknown) => {
    if (!problem || !isUnavailable(error)) throw error;
    refusal = messageOf(error);
    return undefined;
  };
  const [network, nodes, sessions, events = []] = await Promise.all([
    known ?? get<Network>("network", {}, signal).catch(withheld),
    getAll<StoreNode>("nodes", {}, signal),
    getAll<FrontendInfo>("frontends", { latest: true }, signal),
    getAll<ClusterEvent>("events", { after: old?.events[0]?.number }, signal).catch(withheld),
  ]);
  const frontends = sessions
    .filter(({ latest }) => latest)
    .map((info) => describeFrontend(info, old?.frontends ?? [], version > 0));
  return {
    problem: refusal && refusal !== problem ? `${problem}\n${refusal}` : problem,
    updated: new Date().toISOString(),
    status,
    network: network ?? old?.network ?? {},
    networkVersion: network ? version : old?.networkVersion,
    nodes,
    frontends,
    events: [...events.reverse(), ...(old?.events ?? [])].slice(0, EVENTS_MAX),
    points: old?.points ?? [],
  };
}

/** Adds a chart sample. Unknown rates appear as a gap. */
function withPoint(cluster: Cluster): Cluster {
  const rates = new Map(cluster.problem ? [] : cluster.frontends.map(({ info, rates }) => [info.name, rates]));
  return { ...cluster, points: [...cluster.points, { unix_ms: Date.now(), rates }].slice(-POINTS_MAX) };
}

export function usePolledCluster() {
  const [state, setState] = useState<{ cluster?: Cluster; error?: string }>({});
  useEffect(() => {
    let cluster: Cluster | undefined;
    let isStopped = false;
    const showSlow = () =>
      cluster && !cluster.problem && setState({ cluster: { ...cluster, problem: "the store is responding slowly" } });
    const poll = async () => {
      if (isStopped) return;
      const slow = setTimeout(showSlow, SLOW_MS);
      let error: string | undefined;
      try {
        cluster = await fetchCluster(cluster).catch((failure) => {
          if (!isUnavailable(failure)) throw failure;
          return fetchCluster(cluster, messageOf(failure));
        });
      } catch (failure) {
        error = messageOf(failure);
        cluster &&= { ...cluster, problem: error };
      }
      clearTimeout(slow);
      cluster &&= withPoint(cluster);
      setState({ cluster, error });
      setTimeout(poll, POLL_INTERVAL_MS);
    };
    poll();
    return () => {
      isStopped = true;
    };
  }, []);
  return state;
}

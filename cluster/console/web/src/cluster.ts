// Cluster state, polled from the console process every second.
import { createContext, useContext, useEffect, useState } from "react";
import { call, messageOf } from "./api";

export interface Relationship {
  name: string;
  state: string;
  reason: string | null;
  primary: string;
  secondary: string | null;
}

export interface Frontend {
  info: { name: string; live: boolean; draining: boolean; links_down: string[]; dirty_leases: number; version: string };
  state: string;
  is_heard: boolean;
  answers: number | null;
  wait_us: number | null;
  reserve: { pool: string; leases: number; lasts_ms: number | null } | null;
}

export interface StoreNode {
  name: string;
  address: string;
  raft_id: number;
  role: string;
  reachable: boolean;
}

/** Address and prefix counts are strings, because they can reach 2^64. */
export interface Pool {
  pool: string;
  id: number;
  link: string | null;
  relationship: string | null;
  retired: boolean;
  shrinking: boolean;
  renew_only: boolean;
  waits_after_restore: boolean;
  slots: string;
  granted: string;
  closed: string;
  free: string;
  closed_for_ms: [number | null, number | null] | null;
  leases: Record<string, number>;
  set_aside: number;
  shares: { frontend: string; free: number }[];
}

export interface ClusterEvent {
  number: number;
  time: string | null;
  subject: string;
  label: string;
  reason: string;
  alarm: boolean;
}

export interface Point {
  number: number;
  unix_ms: number;
  answers: Record<string, number>;
  waits_us: [number | null, number | null];
}

export type Division = "hot-standby" | "load-balancing" | "any";

/** All problems of one kind. */
export interface Finding {
  code: string;
  severity: "action" | "info";
  check: string;
  problem: string;
  details: string[];
  remedy: string;
}

export interface Cluster {
  source: string;
  /** Null without TLS, where there is no access control. */
  user: { name: string; role: string } | null;
  health: Finding[];
  /** Why the last poll failed. If set, state that only the leader has is unavailable. */
  problem: string | null;
  age_ms: number;
  status: {
    cluster: string;
    node: string;
    network_version: number;
    leases: Record<string, number>;
    fixed_leases: number;
    relationships: Relationship[];
  };
  divisions: Record<string, Division>;
  nodes: StoreNode[];
  frontends: Frontend[];
  pools: Pool[];
  events: ClusterEvent[];
  points: Point[];
}

const POLL_INTERVAL_MS = 1000;
/** Keeps the page from looking live while the console process is suspended. */
const TIMEOUT_MS = 8000;
const POINTS_MAX = 3600;
/** The data is newer than this while the store is responsive. */
const STALE_MS = 4000;

export function usePolledCluster() {
  const [state, setState] = useState<{ cluster?: Cluster; error?: string }>({});
  useEffect(() => {
    let points: Point[] = [];
    let timer: number;
    const poll = async () => {
      try {
        const since = { point: points.at(-1)?.number ?? 0 };
        const cluster = await call<Cluster>("overview", since, AbortSignal.timeout(TIMEOUT_MS));
        points = [...points, ...cluster.points].slice(-POINTS_MAX);
        if (cluster.age_ms > STALE_MS) cluster.problem ??= "the store is responding slowly";
        setState({ cluster: { ...cluster, points } });
      } catch (failure) {
        const error = messageOf(failure);
        points = [];
        setState(({ cluster }) => ({ cluster: cluster && { ...cluster, problem: error }, error }));
      }
      timer = window.setTimeout(poll, POLL_INTERVAL_MS);
    };
    poll();
    return () => clearTimeout(timer);
  }, []);
  return state;
}

export const ClusterContext = createContext<Cluster | undefined>(undefined);

export const useCluster = () => useContext(ClusterContext) as Cluster;

/** Decides which buttons to show. The store enforces the permissions. */
export function usePermissions() {
  const role = useCluster().user?.role ?? "admin";
  return { mayOperate: role !== "viewer", mayApply: role === "admin" };
}

// The cluster's state, which every page can read. poll.ts keeps it up to date.
import { createContext, use } from "react";

export interface Relationship {
  name: string;
  state: string;
  reason: string;
  primary: string;
  secondary: string;
}

export interface Activity {
  at_ms: number;
  answers: number;
  answer_times: number[];
  reserve_pool: string;
  reserve: number;
  reserve_lasts_ms: number | null;
}

export interface FrontendInfo {
  name: string;
  epoch: number;
  state: string;
  latest: boolean;
  draining: boolean;
  links_down: string[];
  activity: Activity | null;
}

export const isServing = (info?: FrontendInfo) => info?.state === "up" || info?.state === "link_down";

export interface Rates {
  /** Replies/s. */
  answers: number;
  /** The p50 and p99 latency, or 0 without replies. */
  waits_us: [number, number];
}

export interface Frontend {
  info: FrontendInfo;
  state: string;
  is_heard: boolean;
  /** The recent samples of this process, oldest first. */
  samples: Activity[];
  rates?: Rates;
}

export interface StoreNode {
  name: string;
  address: string;
  raft_id: string;
  role: string;
  reachable: boolean;
}

type StateCounts = { state: string; count: number }[];

export const activeIn = (leases: StateCounts) => leases.find(({ state }) => state === "active")?.count ?? 0;

/** Address and prefix counts are strings, because they can reach 2^64. */
export interface Pool {
  name: string;
  link: string | null;
  relationship: string;
  retired: boolean;
  shrinking: boolean;
  renew_only: boolean;
  waits_after_restore: boolean;
  size: string;
  in_use: string;
  granted: string;
  closed: string;
  free: string;
  closed_last: string | null;
  leases: StateCounts;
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

/** All problems of one kind. */
export interface Finding {
  code: string;
  severity: "action" | "info";
  check: string;
  problem: string;
  details: string[];
  remedy: string;
}

export interface Status {
  cluster: string;
  cluster_id: string;
  incarnation: number;
  node: string;
  leader: string;
  network_version: number;
  leases: StateCounts;
  fixed_leases: number;
  relationships: Relationship[];
  findings: Finding[];
  hooks: { name: string; pending: number; lag_secs: number; delivered: number; dropped: number; problem: string }[];
  lookups: ({ name: string; problem: string } & Record<
    "answers" | "pending" | "refused" | "unknown" | "invalid",
    number
  >)[];
}

interface Balancing {
  answering?: string;
  buckets?: string;
}

export interface ConfiguredPool {
  name?: string;
  link?: string;
  addresses?: string;
  prefixes?: string;
  delegated_length?: number;
  preferred_lifetime?: string;
  valid_lifetime?: string;
  /** A duration, or a fraction of the preferred lifetime. */
  t1?: string | number;
  t2?: string | number;
  options?: Record<string, unknown>;
}

/** The active configuration, with the keys of the network file. */
export interface Network {
  link?: { name: string; description?: string; prefixes?: string[] }[];
  pool?: (ConfiguredPool & { name: string })[];
  relationship?: ({ name: string; pools?: string[] } & Balancing)[];
  auto?: Balancing;
  options?: Record<string, unknown>;
  option?: { name: string; code: number; enterprise?: number }[];
  zone?: unknown[];
}

export interface Cluster {
  /** Why the last poll failed. If set, state that only the leader has is unavailable. */
  problem: string | null;
  updated: string;
  status: Status;
  network: Network;
  /** Differs from the version in `status` while the node withholds the network. */
  networkVersion?: number;
  nodes: StoreNode[];
  frontends: Frontend[];
  /** Newest first. */
  events: ClusterEvent[];
  /** Chart samples, with rates by frontend. */
  points: { unix_ms: number; rates: Map<string, Rates | undefined> }[];
}

export const ClusterContext = createContext<Cluster | undefined>(undefined);

export const useCluster = () => use(ClusterContext) as Cluster;

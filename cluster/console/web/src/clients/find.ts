// Searches for clients by any identifier, and lists each client once.
import { get } from "../api";
import type { Host } from "../hosts/form";
import type { TraceTarget } from "./Trace";

interface Match {
  duid: string;
  address: string;
  link: string;
  state: string;
  matched_by: string;
  partial?: boolean;
  fqdn?: string | null;
}

type Holder = Pick<Match, "duid" | "address" | "link">;

interface Found {
  leases: Match[];
  registrations: Holder[];
  history: (Holder & { end: string })[];
  hosts: Host[];
  history_error: string | null;
  more: boolean;
}

const CLIENTS_MAX = 50;
/** Larger, because a client can have several leases. */
const RECORDS_MAX = 200;

export async function find(q: string, signal: AbortSignal) {
  const search = (partial: boolean) => get<Found>("search", { q, partial, limit: RECORDS_MAX }, signal);
  const exact = await search(false);
  const partial = [exact.leases, exact.registrations, exact.history, exact.hosts].flat().length === 0;
  const { leases, registrations, history, hosts, history_error, more } = partial ? await search(true) : exact;
  const matches: Match[] = [
    ...leases.toSorted((a, b) => +(b.state === "active") - +(a.state === "active")),
    ...registrations.map((found) => ({ ...found, state: "registered", matched_by: "registration", partial })),
    ...history.toReversed().map((found) => ({ ...found, state: found.end, matched_by: "history" })),
  ];
  const clients = matches.filter((match) => matches.find(({ duid }) => duid === match.duid) === match);
  return {
    clients: clients.slice(0, CLIENTS_MAX),
    hosts,
    more: more || clients.length > CLIENTS_MAX,
    problem: history_error ? `cannot search the lease history: ${history_error}` : undefined,
  };
}

/** A client that gets no lease has no record, but is the one to trace. */
export function traceTarget(text: string): TraceTarget | undefined {
  const [value = ""] = text.replace(/^(duid[= ])?\[?(0x)?/i, "").split(/[%\]/]/);
  if (URL.canParse(`http://[${value}]`)) return { by: "peer", value };
  const hex = value
    .split(/[-:. ]/)
    .map((group) => group.padStart(2, "0"))
    .join("");
  if (!/^([0-9a-f]{2}){3,130}$/i.test(hex)) return undefined;
  const isHardware = hex.length === 12 || (hex.length === 16 && !/^000[1-4]/.test(hex));
  return { by: isHardware ? "link_layer" : "duid", value: hex };
}

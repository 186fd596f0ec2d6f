// Searches for clients by any identifier, and lists each client once.
import { spanOf } from "../address";
import { get } from "../api";
import type { Host } from "../hosts/form";
import { type Assignment, fetchHistory, type History, type Period } from "./History";
import type { Matched } from "./match";
import type { Stateful } from "./states";
import type { TraceTarget } from "./Trace";
import type { UnservedClient } from "./Unserved";

interface Match extends Matched, Stateful {
  duid: string;
  address: string;
  link: string;
  fqdn?: string | null;
}

interface Found {
  leases: Match[];
  registrations: Omit<Match, "state">[];
  history: Assignment[];
  hosts: Host[];
  /** In the order of `hosts`. */
  host_matches?: Matched[];
  /** Absent if a load balancer picks a node that is not upgraded yet. */
  unserved?: UnservedClient[];
  history_error: string | null;
  unserved_error: string | null;
  more: boolean;
}

const CLIENTS_MAX = 50;
/** Larger, because a client can have several leases. */
const RECORDS_MAX = 200;
/** The most that the API returns. */
const ASSIGNMENTS_MAX = 1000;

/** Puts the records of the very address or prefix before those inside or around it. */
function exactFirst<T extends { address: string }>(records: T[], text: string): T[] {
  const wanted = spanOf(text)?.join();
  const isExact = ({ address }: T) => spanOf(address)?.join() === wanted;
  return [...records.filter(isExact), ...records.filter((record) => !isExact(record))];
}

export async function find(q: string, signal: AbortSignal) {
  const search = (partial: boolean) => get<Found>("search", { q, partial, limit: RECORDS_MAX }, signal);
  const exact = await search(false);
  const partial =
    [exact.leases, exact.registrations, exact.history, exact.hosts, exact.unserved ?? []].flat().length === 0;
  const found = partial ? await search(true) : exact;

  const history = exactFirst(found.history.toReversed(), q);
  const all: Match[] = [
    ...found.leases.toSorted((a, b) => +(b.state === "active") - +(a.state === "active")),
    ...found.registrations.map((record) => ({ ...record, state: "registered" })),
    ...history.map((record) => ({ ...record, state: record.end, matched_by: "history" })),
  ];
  const matches = exactFirst(all, q);
  const clients = matches.filter((match) => matches.find(({ duid }) => duid === match.duid) === match);

  const problems = [];
  if (found.history_error) problems.push(`cannot search the lease history: ${found.history_error}`);
  if (found.unserved_error) problems.push(`clients that were not served may be missing: ${found.unserved_error}`);
  return {
    clients: clients.slice(0, CLIENTS_MAX),
    hosts: found.hosts.map((host, at) => ({ ...host, ...found.host_matches?.[at] })),
    unserved: found.unserved,
    history,
    more: found.more || clients.length > CLIENTS_MAX,
    problems,
  };
}

/** A whole minute or, without a time, a whole day, in the browser's time zone. */
function periodOf(date: string, time?: string): Period {
  const from = new Date(`${date}T${time ?? "00:00"}:00`);
  const until = new Date(`${date}T${time ?? "23:59"}:59.999`);
  if (Number.isNaN(+from)) throw new Error("the date or time is invalid");
  return { from: from.toISOString(), until: until.toISOString() };
}

/** The assignments at a time that match exactly, and the gaps in the history at that time. */
export async function findHolders(
  q: string,
  date: string,
  time: string | undefined,
  signal: AbortSignal,
): Promise<History> {
  const period = periodOf(date, time);
  // `::` was never assigned, so it gives only the gaps.
  const history = await fetchHistory({ address: spanOf(q) ? q : "::", ...period }, signal);
  if (history.items.length > 0) return { ...history, items: exactFirst(history.items, q) };

  // Only the search knows the other identifiers, and it takes no time.
  const found = await get<Found>("search", { q, limit: ASSIGNMENTS_MAX }, signal);
  if (found.history_error) throw new Error(found.history_error);

  const overlaps = ({ from, until }: Assignment) =>
    Date.parse(from) <= Date.parse(period.until) && (!until || Date.parse(until) >= Date.parse(period.from));
  return { ...history, items: found.history.filter(overlaps).reverse(), more: found.more };
}

/** Reads the text as an address, a hardware address or a DUID. */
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

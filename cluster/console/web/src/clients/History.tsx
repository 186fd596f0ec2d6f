// Who had an address or prefix, when, and on which line.
import { get, type Query } from "../api";
import { Message } from "../components/Problem";
import { Table } from "../components/Table";
import { capitalize, colons, dateTime } from "../format";
import { href } from "../route";
import { type ClientPath, lineOf } from "./Lease";

export interface Period {
  from: string;
  until: string;
}

export interface Assignment {
  address: string;
  duid: string;
  mac?: string | null;
  link: string;
  from: string;
  until: string | null;
  end: string;
  resource: ClientPath | null;
}

export interface History {
  problem?: string;
  items: Assignment[];
  more?: boolean;
  recorded_from?: string | null;
  missing?: Period[];
  outages?: Period[];
}

interface Holding extends Period {
  end: string;
  holder: { prefix: string; duid: string; link: string; path: ClientPath | null };
  resource: { mac: string | null } | null;
}

/** `leasehold history` does not report shorter gaps either. */
const GAP_MIN_MS = 500;

/** Newest first. */
export async function fetchHistory(query: Query, signal: AbortSignal): Promise<History> {
  const page = await get<{ items: Holding[] }>("history", { ...query, limit: 10_000 }, signal);
  const items = page.items.map(({ holder: { prefix, duid, link, path }, resource, ...rest }) => ({
    ...rest,
    address: prefix,
    duid,
    link,
    mac: resource?.mac,
    resource: path,
  }));
  return { ...page, items: items.reverse() };
}

const cells = ({ address, duid, mac, link, from, until, end, resource }: Assignment) => [
  <code key="lease">{address}</code>,
  <a key="client" href={href("client", duid)}>
    <code>{mac ?? colons(duid)}</code>
  </a>,
  <time key="from">{dateTime(from)}</time>,
  <time key="until">{dateTime(until) || "no expiry"}</time>,
  end,
  link,
  <div key="line" className="wraps long">
    {resource && lineOf(resource)}
  </div>,
];

export function HistoryCard({ history }: { history: History }) {
  const { problem, items, more, recorded_from: begins, missing = [], outages = [] } = history;
  const gaps = [
    ...missing.filter(({ from, until }) => Date.parse(until) - Date.parse(from || "1970") >= GAP_MIN_MS),
    ...outages,
  ];
  return (
    <section className="card" aria-labelledby="history">
      <h2 id="history">Lease history</h2>
      {items.length > 0 && (
        <Table
          what="assignments"
          head={["Lease", "Holder", "From", "Until", "Status", "Link", "Line"]}
          rows={items.map(cells)}
        />
      )}
      <p className="quiet">
        {problem ? <Message>{capitalize(problem)}</Message> : items.length === 0 && "No records. "}
        {begins && `The lease history starts at ${dateTime(begins)}.`}
        {gaps.map(({ from, until }) => ` Records may be missing from ${dateTime(from)} to ${dateTime(until)}.`)}
        {more && <Message>{" Some records are omitted; use `leasehold history --from` to list them."}</Message>}
      </p>
    </section>
  );
}

import { call, get, getAll, messageOf, useLoad } from "../api";
import { ActionButton } from "../components/Action";
import { Message, Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { capitalize, colons, dateTime } from "../format";
import { type ClientPath, type Lease, LeaseCard, portOf } from "./Lease";
import { Trace } from "./Trace";

interface Span {
  from: string;
  until: string;
}

interface History {
  problem?: string;
  items: (Span & { end: string; holder: { prefix: string; link: string; path: ClientPath | null } })[];
  more?: boolean;
  recorded_from?: string | null;
  missing?: Span[];
  outages?: Span[];
}

const POLL_INTERVAL_MS = 10_000;
/** `leasehold history` does not report shorter gaps either. */
const GAP_MIN_MS = 500;

async function fetchClient(duid: string, signal: AbortSignal) {
  const [leases, registrations, history] = await Promise.all([
    getAll<Lease>("leases", { duid }, signal),
    getAll<{ link: string; registration: { address: string; valid_until: string } }>("registrations", { duid }, signal),
    // Lease history is optional, so show the leases even without it.
    get<History>("history", { duid, limit: 10_000 }, signal).catch((failure) => ({
      problem: messageOf(failure),
      items: [],
    })),
  ]);
  // If the DUID looks like a hardware address, the store also returns suffix matches.
  const hex = duid.replace(/\W/g, "").toLowerCase();
  return { leases: leases.filter((lease) => lease.duid === hex), registrations, history };
}

export function Client({ duid }: { duid: string }) {
  const { data, error, refetch } = useLoad((signal) => fetchClient(duid, signal), duid, POLL_INTERVAL_MS);
  const renew = async () => {
    const { leases } = await call<{ leases: number }>("POST", "reconfigure", { body: { duid, message: "renew" } });
    return { warnings: leases ? [] : ["The client has no lease for which it accepted Reconfigure."] };
  };
  const shown = /^[0-9a-f]+$/.test(duid) ? colons(duid) : duid;
  return (
    <>
      <div className="row spread">
        <h1>
          Client <code>{shown}</code>
        </h1>
        {data?.leases.some(({ reconfigure, state }) => reconfigure && state === "active") && (
          <ActionButton
            verb="Force renewal"
            subject={shown}
            effect="Sends the client a Reconfigure message so that it renews immediately."
            run={renew}
          />
        )}
      </div>
      <Problem>{error}</Problem>
      {data && (
        <>
          <h2>Leases</h2>
          {data.leases.length === 0 && <p className="quiet">No leases found for this client.</p>}
          <div className="halves">
            {data.leases.map((lease) => (
              <LeaseCard key={lease.address} lease={lease} onChange={refetch} />
            ))}
          </div>
          {data.registrations.length > 0 && (
            <section className="card" aria-labelledby="registered">
              <h2 id="registered">Self-assigned addresses</h2>
              <Table
                what="registrations"
                head={["Address", "Link", "Valid until"]}
                rows={data.registrations.map(({ link, registration: { address, valid_until } }) => [
                  address,
                  link,
                  dateTime(valid_until) || "no expiry",
                ])}
              />
            </section>
          )}
          <HistoryCard history={data.history} />
          <Trace target={{ by: "duid", value: duid }} onMessage={refetch} />
        </>
      )}
    </>
  );
}

function HistoryCard({ history }: { history: History }) {
  const { problem, items, more, recorded_from: begins, missing = [], outages = [] } = history;
  const gaps = [
    ...missing.filter(({ from, until }) => Date.parse(until) - Date.parse(from || "1970") >= GAP_MIN_MS),
    ...outages,
  ];
  const row = ({ from, until, end, holder }: History["items"][number]) => [
    <code key="lease">{holder.prefix}</code>,
    dateTime(from),
    dateTime(until) || "no expiry",
    end,
    holder.link,
    Object.entries(holder.path ? portOf(holder.path) : {})
      .flatMap(([name, value]) => (value ? `${name} ${value}` : []))
      .join(", "),
  ];
  return (
    <section className="card" aria-labelledby="history">
      <h2 id="history">Lease history</h2>
      {items.length > 0 && (
        <Table
          what="assignments"
          head={["Lease", "From", "Until", "Status", "Link", "Relay port"]}
          rows={items.toReversed().map(row)}
        />
      )}
      <p className="quiet">
        {problem && <Message>{capitalize(problem)}</Message>}
        {begins && `The lease history starts at ${dateTime(begins)}.`}
        {gaps.map(({ from, until }) => ` Records may be missing from ${dateTime(from)} to ${dateTime(until)}.`)}
        {more && <Message>{" The newest records are omitted; use `leasehold history --from` to list them."}</Message>}
      </p>
    </section>
  );
}

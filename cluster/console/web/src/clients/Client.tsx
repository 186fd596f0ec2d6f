import { useCall } from "../api";
import { ActionButton } from "../components/Action";
import { Message, Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { capitalize, colons, dateTime, duration } from "../format";
import { type ClientPath, type Lease, LeaseCard, portOf } from "./Lease";
import { Trace } from "./Trace";

interface History {
  problem?: string;
  holdings: { from: string; until: string | null; end: string; holder: ClientPath }[];
  more?: boolean;
  begins?: string | null;
  gaps?: [string, string][];
}

interface ClientDetails {
  leases: Lease[];
  registrations: { address: string; link: string; valid_for_ms: number }[];
  history: History;
}

/** Each request makes the store scan all its leases. */
const POLL_INTERVAL_MS = 10_000;
/** Longer lifetimes are shown as unlimited. */
const CENTURY_MS = 3e12;

export function Client({ duid }: { duid: string }) {
  const { data, error, refetch } = useCall<ClientDetails>("client", { duid }, POLL_INTERVAL_MS);
  const shown = /^[0-9a-f]+$/.test(duid) ? colons(duid) : duid;
  return (
    <>
      <div className="row spread">
        <h1>
          Client <code>{shown}</code>
        </h1>
        {data?.leases.some(({ record }) => record.reconfigure && record.state === "ACTIVE") && (
          <ActionButton
            verb="Force renewal"
            subject={shown}
            effect="Sends the client a Reconfigure message so that it renews immediately."
            request={{ act: "renew", duid }}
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
              <LeaseCard key={lease.record.lease} lease={lease} onChange={refetch} />
            ))}
          </div>
          {data.registrations.length > 0 && (
            <section className="card" aria-labelledby="registered">
              <h2 id="registered">Self-assigned addresses</h2>
              <Table
                what="registrations"
                head={["Address", "Link", "Valid for"]}
                rows={data.registrations.map(({ address, link, valid_for_ms }) => [
                  address,
                  link,
                  valid_for_ms > CENTURY_MS ? "unlimited" : duration(valid_for_ms),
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

function HistoryCard({ history: { problem, holdings, more, begins, gaps = [] } }: { history: History }) {
  const row = ({ from, until, end, holder }: History["holdings"][number]) => [
    <code key="lease">{holder.lease}</code>,
    dateTime(from),
    dateTime(until) || "no expiry",
    end,
    holder.link,
    Object.entries(portOf(holder))
      .flatMap(([name, value]) => (value ? `${name} ${value}` : []))
      .join(", "),
  ];
  return (
    <section className="card" aria-labelledby="history">
      <h2 id="history">Lease history</h2>
      {holdings.length > 0 && (
        <Table
          what="assignments"
          head={["Lease", "From", "Until", "Status", "Link", "Relay port"]}
          rows={holdings.map(row)}
        />
      )}
      <p className="quiet">
        {problem && <Message>{capitalize(problem)}</Message>}
        {begins && `The lease history starts at ${dateTime(begins)}.`}
        {gaps.map(([from, until]) => ` Records may be missing from ${dateTime(from)} to ${dateTime(until)}.`)}
        {more && <Message>{" The newest records are omitted; use `leasehold history --from` to list them."}</Message>}
      </p>
    </section>
  );
}

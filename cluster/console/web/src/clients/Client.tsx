import { useCall } from "../api";
import { ActButton } from "../parts/Act";
import { Problem, Said } from "../parts/Problem";
import { Table } from "../parts/Table";
import { colons, moment, sentence, span } from "../words";
import { type Holder, type Lease, LeaseCard, portOf } from "./Lease";
import { Trace } from "./Trace";

interface History {
  problem?: string;
  holdings: { from: string; until: string | null; end: string; holder: Holder }[];
  more?: boolean;
  begins?: string | null;
  gaps?: [string, string][];
}

interface Known {
  leases: Lease[];
  registrations: { address: string; link: string; valid_for_ms: number }[];
  history: History;
}

/** The store goes through all its leases for this. */
const PAUSE_MS = 10_000;
/** A longer span stands for "never". */
const CENTURY_MS = 3e12;

export function Client({ duid }: { duid: string }) {
  const { answer, error, again } = useCall<Known>("client", { duid }, PAUSE_MS);
  const shown = /^[0-9a-f]+$/.test(duid) ? colons(duid) : duid;
  return (
    <>
      <div className="row spread">
        <h1>
          Client <code>{shown}</code>
        </h1>
        {answer?.leases.some(({ record }) => record.reconfigure && record.state === "ACTIVE") && (
          <ActButton
            verb="Force renewal"
            subject={shown}
            effect="Sends the client a Reconfigure message so that it renews immediately."
            request={{ act: "renew", duid }}
          />
        )}
      </div>
      <Problem>{error}</Problem>
      {answer && (
        <>
          <h2>Leases</h2>
          {answer.leases.length === 0 && <p className="quiet">No leases found for this client.</p>}
          <div className="halves">
            {answer.leases.map((lease) => (
              <LeaseCard key={lease.record.lease} lease={lease} onChange={again} />
            ))}
          </div>
          {answer.registrations.length > 0 && (
            <section className="card" aria-labelledby="registered">
              <h2 id="registered">Self-assigned addresses</h2>
              <Table
                what="registrations"
                head={["Address", "Link", "Valid for"]}
                rows={answer.registrations.map(({ address, link, valid_for_ms }) => [
                  address,
                  link,
                  valid_for_ms > CENTURY_MS ? "unlimited" : span(valid_for_ms),
                ])}
              />
            </section>
          )}
          <HistoryCard history={answer.history} />
          <Trace whom={{ by: "duid", value: duid }} onMessage={again} />
        </>
      )}
    </>
  );
}

function HistoryCard({ history: { problem, holdings, more, begins, gaps = [] } }: { history: History }) {
  const row = ({ from, until, end, holder }: History["holdings"][number]) => [
    <code key="lease">{holder.lease}</code>,
    moment(from),
    moment(until) || "no expiry",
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
        {problem && <Said>{sentence(problem)}</Said>}
        {begins && `The lease history starts at ${moment(begins)}.`}
        {gaps.map(([from, until]) => ` Records may be missing from ${moment(from)} to ${moment(until)}.`)}
        {more && <Said>{" The newest records are omitted; use `leasehold admin history --from` to list them."}</Said>}
      </p>
    </section>
  );
}

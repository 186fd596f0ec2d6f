import { call, get, getAll, messageOf, useLoad } from "../api";
import { ActionButton } from "../components/Action";
import { Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { colons, dateTime } from "../format";
import { fetchHistory, HistoryCard } from "./History";
import { type Lease, LeaseCard } from "./Lease";
import { Trace } from "./Trace";
import { Unserved, type UnservedClient } from "./Unserved";

const POLL_INTERVAL_MS = 10_000;

async function fetchClient(duid: string, signal: AbortSignal) {
  const [leases, registrations, history, { unserved = [] }] = await Promise.all([
    getAll<Lease>("leases", { duid }, signal),
    getAll<{ link: string; registration: { address: string; valid_until: string } }>("registrations", { duid }, signal),
    // Lease history is optional, so show the leases even without it.
    fetchHistory({ duid }, signal).catch((failure) => ({
      problem: messageOf(failure),
      items: [],
    })),
    get<{ unserved?: UnservedClient[] }>("search", { q: duid }, signal),
  ]);
  // If the DUID looks like a hardware address, the store also returns suffix matches.
  const hex = duid.replace(/\W/g, "").toLowerCase();
  return { leases: leases.filter((lease) => lease.duid === hex), registrations, history, unserved };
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
          <Unserved clients={data.unserved} />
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

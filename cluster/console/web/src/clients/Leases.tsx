import type { SubmitEvent } from "react";
import { queryString } from "../api";
import { useCluster } from "../cluster";
import { Choice, Field, valuesOf } from "../components/Form";
import { ExportButton } from "../components/files";
import { Problem } from "../components/Problem";
import { usePage } from "../components/paging";
import { Table } from "../components/Table";
import { colons, dateTime } from "../format";
import { configuredName } from "../pools/usage";
import { href } from "../route";
import { type Lease, LeaseState, ReserveButton } from "./Lease";

const STATES = ["active", "expired", "released", "abandoned", "reset", "pending_free", "free", "free_backup"];

/** `filters` is a query string. */
export function Leases({ filters }: { filters: string }) {
  const { network, pools } = useCluster();
  const query = Object.fromEntries(new URLSearchParams(filters));
  const { items, error, refetch, buttons } = usePage<Lease>("leases", query);
  const filter = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    const chosen = queryString(valuesOf(event.currentTarget));
    if (chosen === filters) refetch();
    location.hash = href("leases", chosen);
  };
  const row = (lease: Lease) => [
    <code key="address">{lease.address}</code>,
    <LeaseState key="state" lease={lease} />,
    <a key="client" href={href("client", lease.duid)}>
      <code>{lease.mac ?? colons(lease.duid)}</code>
    </a>,
    lease.fqdn,
    lease.link,
    lease.interface_id,
    lease.state === "active" && (dateTime(lease.valid_until) || "no expiry"),
    lease.host ?? <ReserveButton key={lease.address} lease={lease} onDone={refetch} />,
  ];
  const head = [
    "Lease",
    "State",
    "MAC address or DUID",
    "DNS name",
    "Link",
    "Interface-Id",
    "Valid until",
    "Reservation",
  ];
  const links = network.link?.map(({ name }) => name) ?? [];
  return (
    <>
      <div className="row spread">
        <h1>Leases</h1>
        <ExportButton path="leases.csv" query={query} />
      </div>
      <form className="fields filters" onSubmit={filter}>
        <Choice label="Link" name="link" none="All" options={links} chosen={query.link} />
        <Choice
          label="Pool"
          name="pool"
          none="All"
          options={pools.map(({ name }) => configuredName(name))}
          chosen={query.pool}
        />
        <Choice label="State" name="state" none="All" options={STATES} chosen={query.state} />
        <Field label="MAC address" name="mac" defaultValue={query.mac} />
        <Field label="DUID" name="duid" defaultValue={query.duid} />
        <button type="submit" className="main">
          Show leases
        </button>
      </form>
      <Problem>{error}</Problem>
      {items?.length === 0 && <p className="quiet">No leases found.</p>}
      {items?.[0] && (
        <div className="card">
          <Table what="leases" head={head} rows={items.map(row)} />
        </div>
      )}
      {buttons}
    </>
  );
}

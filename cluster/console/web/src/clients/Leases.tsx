import { type SubmitEvent, useState } from "react";
import { get, type Query, queryString, useLoad } from "../api";
import { Choice, Field, valuesOf } from "../components/Form";
import { ExportButton } from "../components/files";
import { NameChoice } from "../components/NameChoice";
import { Problem } from "../components/Problem";
import { usePage } from "../components/paging";
import { Table } from "../components/Table";
import { colons, count, dateTime, plural } from "../format";
import { href } from "../route";
import { type Lease, ReserveButton, reservationOf } from "./Lease";
import { KINDS, LeaseState, STATES } from "./states";

/** `filters` is a query string. */
export function Leases({ filters }: { filters: string }) {
  const query = Object.fromEntries(new URLSearchParams(filters));
  const [round, setRound] = useState(0);
  const filter = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    const chosen = queryString(valuesOf(event.currentTarget));
    if (chosen === filters) setRound(round + 1);
    location.hash = href("leases", chosen);
  };
  return (
    <>
      <div className="row spread">
        <h1>Leases</h1>
        <ExportButton path="leases.csv" query={query} />
      </div>
      <form className="fields filters" onSubmit={filter}>
        <NameChoice label="Link" kind="link" chosen={query.link} />
        <NameChoice label="Pool" kind="pool" chosen={query.pool} />
        <Choice
          label="State"
          name="state"
          none="All"
          options={Object.keys(STATES)}
          labels={STATES}
          chosen={query.state}
        />
        <Choice label="Kind" name="kind" none="All" options={Object.keys(KINDS)} labels={KINDS} chosen={query.kind} />
        <Field label="MAC address" name="mac" defaultValue={query.mac} />
        <Field label="DUID" name="duid" defaultValue={query.duid} />
        <button type="submit" className="main">
          Show leases
        </button>
      </form>
      <LeaseList key={round} query={query} />
    </>
  );
}

/** Active leases come first. `query` must not change. */
export function LeaseList({ query, onReserved }: { query: Query; onReserved?: () => void }) {
  const queries = query.state ? [query] : ["active", "ended"].map((state) => ({ ...query, state }));
  const { items, error, refetch, buttons } = usePage<Lease>("leases", queries);
  const { data: totals } = useLoad(async (signal) => {
    const totalOf = (query: Query) => get<{ total: number }>("leases", { ...query, count: true, limit: 1 }, signal);
    return (await Promise.all(queries.map(totalOf))).map(({ total }) => total);
  }, query);
  const [first = 0, ended = 0] = totals ?? [];
  const reserved = () => {
    refetch();
    onReserved?.();
  };
  const row = (lease: Lease) => [
    <code key="address">{lease.address}</code>,
    <LeaseState key="state" lease={lease} />,
    <a key="client" href={href("client", lease.duid)}>
      <code>{lease.mac ?? colons(lease.duid)}</code>
    </a>,
    lease.fqdn,
    <a key="link" className="short" href={href("link", lease.link)}>
      {lease.link}
    </a>,
    lease.interface_id,
    lease.state === "active" && (dateTime(lease.valid_until) || "no expiry"),
    reservationOf(lease) ?? <ReserveButton key={lease.address} lease={lease} onDone={reserved} />,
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
  return (
    <>
      <Problem>{error}</Problem>
      {items?.length === 0 && <p className="quiet">No leases found.</p>}
      {items?.[0] && (
        <div className="card">
          <p className="quiet">
            {totals ? plural(first + ended, "lease") : "Counting…"}
            {ended > 0 && `, ${count(first)} active`}
          </p>
          <Table what="leases" head={head} rows={items.map(row)} />
        </div>
      )}
      {buttons}
    </>
  );
}

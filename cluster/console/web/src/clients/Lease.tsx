import { call, type Query } from "../api";
import { ActionButton, Button, useActions } from "../components/Action";
import { Field } from "../components/Form";
import { Facts } from "../components/Table";
import { duration, msUntil } from "../format";
import { configuredName } from "../pools/usage";
import { href } from "../route";
import { usePermissions } from "../session";
import { isQuarantined, KINDS, LeaseState } from "./states";

export interface ClientPath {
  relay: string | null;
  peer_address: string | null;
  interface_id: string | null;
  remote_id: string | null;
  subscriber_id: string | null;
}

export interface Lease extends ClientPath {
  address: string;
  duid: string;
  state: string;
  link: string;
  pool: string | null;
  ia: keyof typeof KINDS;
  iaid: number;
  client_last_contact: string | null;
  mac: string | null;
  valid_until: string | null;
  frontend: string | null;
  reconfigure: boolean;
  fqdn: string | null;
  fixed: boolean;
  reserved_for: string | null;
  in_quarantine: boolean;
  awaits_expiry: boolean;
  quarantine_until: string | null;
}

export const portOf = (holder: ClientPath) => ({
  "Interface-Id": holder.interface_id,
  "Remote-Id": holder.remote_id,
  "Subscriber-Id": holder.subscriber_id,
});

export const lineOf = (holder: ClientPath) =>
  Object.entries({ ...portOf(holder), relay: holder.relay })
    .flatMap(([name, value]) => (value ? `${name} ${value}` : []))
    .join(", ");

/** The name of a lookup's answer is only a hash, and the lease already shows its line and MAC address. */
export const reservationOf = ({ reserved_for }: Lease) =>
  reserved_for?.replace(/^lookup-[0-9a-f]{24}$/, "From a lookup");

/** With the DUID, the request fails if the address has been assigned to another client since the page was loaded. */
const act = ({ address, duid }: Lease, action: string, query?: Query) =>
  call<{ warnings?: string[]; host: { name: string } }>("POST", `leases/${encodeURIComponent(address)}/${action}`, {
    query: { duid, ...query },
  });

/** Needs no confirmation, because the client keeps its lease. */
export function ReserveButton({ lease, onDone }: { lease: Lease; onDone: () => void }) {
  const { report } = useActions();
  if (!usePermissions().mayOperate || lease.fixed || lease.reserved_for || lease.state !== "active") return null;
  const reserve = async () => {
    const { host, warnings } = await act(lease, "reservation");
    report(`Reserved ${lease.address} as host ${host.name}.`, warnings);
    onDone();
  };
  return <Button verb="Reserve" subject={lease.address} work={reserve} />;
}

export function LeaseCard({ lease, onChange }: { lease: Lease; onChange: () => void }) {
  const { address, state, valid_until, awaits_expiry, quarantine_until, client_last_contact } = lease;
  const validMs = valid_until === null ? null : msUntil(valid_until);
  const wait = quarantine_until && duration(msUntil(quarantine_until));
  const actionProps = (action: string) => ({
    subject: address,
    run: (query: Query) => act(lease, action, query),
    onDone: onChange,
  });
  return (
    <section className="card" aria-label={`Lease ${address}`}>
      <div className="row">
        <h3>
          <code>{address}</code>
        </h3>
        <LeaseState lease={lease} />
      </div>
      <Facts
        facts={{
          Valid:
            state === "active" &&
            (validMs === null
              ? "indefinitely"
              : validMs > 0
                ? `for ${duration(validMs)}`
                : `until ${duration(validMs)} ago`),
          Quarantine: isQuarantined(lease) && (wait ? `ends in ${wait}` : "indefinite"),
          Reusable: awaits_expiry && (wait ? `in ${wait}, when the client's lease expires` : "once an admin frees it"),
          "Last seen": client_last_contact && `${duration(msUntil(client_last_contact))} ago`,
          "Updated by": lease.frontend ?? "store",
          Link: <a href={href("link", lease.link)}>{lease.link}</a>,
          Pool: lease.pool && <a href={href("pools", configuredName(lease.pool))}>{lease.pool}</a>,
          "Host reservation": reservationOf(lease),
          "DNS name": lease.fqdn,
          Kind: KINDS[lease.ia],
          IAID: lease.iaid,
          "MAC address": lease.mac,
          "Source address": lease.peer_address,
          Relay: lease.relay,
          ...portOf(lease),
        }}
      />
      {!lease.fixed && (
        <div className="row">
          <ReserveButton lease={lease} onDone={onChange} />
          {state === "active" && (
            <ActionButton
              verb="End lease"
              effect="The client will get a different lease when it next renews. The address or prefix is not reassigned until its valid lifetime has ended."
              {...actionProps("end")}
            />
          )}
          {isQuarantined(lease) ? (
            <ActionButton
              verb="End quarantine"
              effect="The address or prefix becomes available once all earlier leases on it have expired."
              {...actionProps("unquarantine")}
            />
          ) : (
            <ActionButton
              verb="Quarantine"
              effect="Ends the lease and prevents the address or prefix from being assigned for the duration below."
              {...actionProps("quarantine")}
            >
              <Field label="Duration" name="for" placeholder="Pool default, or e.g. 7d, or “ever” for no limit" />
            </ActionButton>
          )}
        </div>
      )}
    </section>
  );
}

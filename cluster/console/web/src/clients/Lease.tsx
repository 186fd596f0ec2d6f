import { ActButton } from "../parts/Act";
import { Facts } from "../parts/Table";
import { writtenName } from "../pools/fill";
import { href } from "../route";
import { colons, span } from "../words";

export interface Holder {
  lease: string;
  link: string;
  relay: string | null;
  peer_address: string | null;
  interface_id: string | null;
  remote_id: string | null;
  subscriber_id: string | null;
  link_layer: string | null;
}

export interface Lease {
  path: Holder;
  record: {
    lease: string;
    duid: string;
    state: string;
    link: string;
    pool: string;
    ia: string;
    iaid: number;
    cluster_time_ms: number;
    client_last_contact_ms: number;
    valid_for_ms: number | null;
    frontend: string | null;
    reconfigure: boolean;
    fqdn: string | null;
    fixed: boolean;
    host: string | null;
    in_quarantine: boolean;
    quarantine_for_ms: number | null;
  };
}

export const portOf = (holder: Holder) => ({
  "Interface-Id": holder.interface_id,
  "Remote-Id": holder.remote_id,
  "Subscriber-Id": holder.subscriber_id,
});

export function LeaseCard({ lease: { record, path }, onChange }: { lease: Lease; onChange: () => void }) {
  const { lease, state, valid_for_ms: left, in_quarantine, quarantine_for_ms: barred } = record;
  const [address] = lease.split("/");
  const act = (act: string) => ({ subject: lease, request: { act, address, duid: record.duid }, onDone: onChange });
  return (
    <section className="card" aria-label={`Lease ${lease}`}>
      <div className="row">
        <h3>
          <code>{lease}</code>
        </h3>
        <span className={`tag ${state === "ACTIVE" ? "good" : in_quarantine ? "warn" : ""}`}>
          {in_quarantine ? "quarantined" : state.toLowerCase()}
        </span>
      </div>
      <Facts
        facts={{
          Valid:
            state === "ACTIVE" &&
            (left === null ? "indefinitely" : left > 0 ? `for ${span(left)}` : `until ${span(left)} ago`),
          Quarantine: in_quarantine && (barred === null ? "indefinite" : `ends in ${span(barred)}`),
          "Last seen": `${span(record.cluster_time_ms - record.client_last_contact_ms)} ago`,
          "Updated by": record.frontend ?? "store",
          Link: record.link,
          Pool: record.pool && <a href={href("pools", writtenName(record.pool))}>{record.pool}</a>,
          "Host reservation": record.host,
          "DNS name": record.fqdn,
          IA: `IA_${record.ia.toUpperCase()} ${record.iaid}`,
          "Hardware address": path.link_layer && colons(path.link_layer),
          "Source address": path.peer_address,
          Relay: path.relay,
          ...portOf(path),
        }}
      />
      {!record.fixed && (
        <div className="row">
          {state === "ACTIVE" && (
            <ActButton
              verb="End lease"
              effect="The client will get a different lease when it next renews. The address or prefix is not reassigned until its valid lifetime has ended."
              {...act("end")}
            />
          )}
          {in_quarantine ? (
            <ActButton
              verb="End quarantine"
              effect="The address or prefix becomes available once all earlier leases on it have expired."
              {...act("unquarantine")}
            />
          ) : (
            <ActButton
              verb="Quarantine"
              effect="Ends the lease and prevents the address or prefix from being assigned for the duration below."
              {...act("quarantine")}
            >
              <label>
                Duration (such as 7d, or “ever” for no limit) <input name="span" placeholder="Pool default" />
              </label>
            </ActButton>
          )}
        </div>
      )}
    </section>
  );
}

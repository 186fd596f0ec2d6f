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
          {in_quarantine ? "in quarantine" : state.toLowerCase()}
        </span>
      </div>
      <Facts
        facts={{
          Valid:
            state === "ACTIVE" &&
            (left === null ? "for ever" : left > 0 ? `for ${span(left)}` : `until ${span(left)} ago`),
          Quarantine: in_quarantine && (barred === null ? "until an operator ends it" : `for ${span(barred)}`),
          "Last heard": `${span(record.cluster_time_ms - record.client_last_contact_ms)} ago`,
          "Changed by": record.frontend ?? "the store",
          Link: record.link,
          Pool: record.pool && <a href={href("pools", writtenName(record.pool))}>{record.pool}</a>,
          Host: record.host,
          Name: record.fqdn,
          IA: `IA_${record.ia.toUpperCase()} ${record.iaid}`,
          "Hardware address": path.link_layer && colons(path.link_layer),
          "Own address": path.peer_address,
          Relay: path.relay,
          ...portOf(path),
        }}
      />
      {!record.fixed && (
        <div className="row">
          {state === "ACTIVE" && (
            <ActButton
              verb="End lease"
              effect="The client gets another one at its next Renew. Others get this one only after the client's lifetime."
              {...act("end")}
            />
          )}
          {in_quarantine ? (
            <ActButton
              verb="End quarantine"
              effect="Clients can get it again, as soon as all promises of it are over."
              {...act("unquarantine")}
            />
          ) : (
            <ActButton
              verb="Quarantine"
              effect="The lease ends, and nobody gets it for a while."
              {...act("quarantine")}
            >
              <label>
                For how long, as 7d or ever <input name="span" placeholder="as after a Decline" />
              </label>
            </ActButton>
          )}
        </div>
      )}
    </section>
  );
}

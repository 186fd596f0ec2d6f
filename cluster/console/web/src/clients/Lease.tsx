import { ActionButton } from "../components/Action";
import { Facts } from "../components/Table";
import { duration } from "../format";
import { configuredName } from "../pools/usage";
import { href } from "../route";

export interface ClientPath {
  lease: string;
  link: string;
  relay: string | null;
  peer_address: string | null;
  interface_id: string | null;
  remote_id: string | null;
  subscriber_id: string | null;
}

export interface Lease {
  path: ClientPath;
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
    mac: string | null;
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

export const portOf = (holder: ClientPath) => ({
  "Interface-Id": holder.interface_id,
  "Remote-Id": holder.remote_id,
  "Subscriber-Id": holder.subscriber_id,
});

export function LeaseCard({ lease: { record, path }, onChange }: { lease: Lease; onChange: () => void }) {
  const { lease, state, valid_for_ms: validMs, in_quarantine, quarantine_for_ms: quarantineMs } = record;
  const [address] = lease.split("/");
  const actionProps = (act: string) => ({
    subject: lease,
    request: { act, address, duid: record.duid },
    onDone: onChange,
  });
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
            (validMs === null
              ? "indefinitely"
              : validMs > 0
                ? `for ${duration(validMs)}`
                : `until ${duration(validMs)} ago`),
          Quarantine: in_quarantine && (quarantineMs === null ? "indefinite" : `ends in ${duration(quarantineMs)}`),
          "Last seen": `${duration(record.cluster_time_ms - record.client_last_contact_ms)} ago`,
          "Updated by": record.frontend ?? "store",
          Link: record.link,
          Pool: record.pool && <a href={href("pools", configuredName(record.pool))}>{record.pool}</a>,
          "Host reservation": record.host,
          "DNS name": record.fqdn,
          IA: `IA_${record.ia.toUpperCase()} ${record.iaid}`,
          "MAC address": record.mac,
          "Source address": path.peer_address,
          Relay: path.relay,
          ...portOf(path),
        }}
      />
      {!record.fixed && (
        <div className="row">
          {state === "ACTIVE" && (
            <ActionButton
              verb="End lease"
              effect="The client will get a different lease when it next renews. The address or prefix is not reassigned until its valid lifetime has ended."
              {...actionProps("end")}
            />
          )}
          {in_quarantine ? (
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
              <label>
                Duration (such as 7d, or “ever” for no limit) <input name="span" placeholder="Pool default" />
              </label>
            </ActionButton>
          )}
        </div>
      )}
    </section>
  );
}

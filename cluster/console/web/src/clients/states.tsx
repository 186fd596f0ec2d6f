// The states and kinds of leases, in the console's words.
import { words } from "../format";

export const STATES: Record<string, string> = {
  active: "active",
  expired: "expired",
  released: "released",
  abandoned: "quarantined or ended",
  reset: "reset",
  pending_free: "pending free",
  free: "free",
  free_backup: "free backup",
};

export const KINDS = { na: "Address", pd: "Prefix" };

export interface Stateful {
  state: string;
  in_quarantine?: boolean;
  awaits_expiry?: boolean;
}

/** The store also calls it a quarantine while it only waits for an ended lease to expire. */
export const isQuarantined = ({ in_quarantine, awaits_expiry }: Stateful) => !!in_quarantine && !awaits_expiry;

export function stateText(lease: Stateful): string {
  if (lease.in_quarantine) return isQuarantined(lease) ? "quarantined" : "ended";
  return STATES[lease.state] ?? words(lease.state);
}

export function LeaseState({ lease }: { lease: Stateful }) {
  const tone = lease.state === "active" ? "good" : isQuarantined(lease) ? "warn" : "";
  return <span className={`tag ${tone}`}>{stateText(lease)}</span>;
}

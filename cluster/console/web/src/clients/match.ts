// Says why a record is among a search's results.

export interface Matched {
  matched_by?: string;
  partial?: boolean;
  /** The whole identifier, of which a part matched. */
  matched_text?: string | null;
}

/** Labels for the values of `matched_by` that are unclear on their own. */
const MATCH_LABELS = new Map([
  ["duid", "DUID"],
  ["history", "lease history"],
  ["host", "host reservation"],
  ["interface_id", "Interface-Id"],
  ["mac", "MAC address"],
  ["name", "DNS name"],
  ["peer_address", "link-local address"],
  ["relay_id", "Relay-Id"],
  ["relay_options", "relay options"],
  ["remote_id", "Remote-Id"],
  ["subscriber_id", "Subscriber-Id"],
]);

export function matchText({ matched_by = "", partial, matched_text }: Matched) {
  const label = MATCH_LABELS.get(matched_by) ?? matched_by;
  return partial ? `${label} (partial)${matched_text ? `: ${matched_text}` : ""}` : label;
}

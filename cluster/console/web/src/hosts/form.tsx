// The dialog that adds or edits a host reservation.
import { call, ifUnchanged } from "../api";
import type { Matched } from "../clients/match";
import type { Action } from "../components/Action";
import { Field, listOf, type Values } from "../components/Form";
import { visible } from "../format";

export interface Host extends Matched {
  name: string;
  addresses: string[];
  prefixes: string[];
  /** The addresses and prefixes that suffixes stand for. */
  resolved: string[];
  source: "store" | "file" | "lookup";
  /** The client that a lookup was asked about. Its other keys are those of a host. */
  client: { label: string; mac: string | null } | null;
  state: "waiting" | "in_effect" | "in_use" | null;
  [key: string]: unknown;
}

interface HostField {
  key: string;
  label: string;
  example?: string;
  read?: (text: string) => unknown;
}

const MAIN: HostField[] = [
  { key: "macs", label: "MAC address", example: "52:54:00:12:34:56", read: listOf },
  { key: "duid", label: "DUID" },
  { key: "addresses", label: "Addresses", example: "2001:db8:1::9", read: listOf },
  { key: "prefixes", label: "Prefixes", example: "2001:db8:f00::/56", read: listOf },
  { key: "link", label: "Link" },
  { key: "hostname", label: "Hostname" },
  { key: "description", label: "Description" },
];
const OTHER: HostField[] = [
  { key: "interface_id", label: "Interface-Id" },
  { key: "relay", label: "Relay", example: "2001:db8:1::2" },
  { key: "remote_id", label: "Remote-Id", example: "3561:olt-3" },
  { key: "subscriber_id", label: "Subscriber-Id" },
  { key: "identify_by", label: "Identify by", example: "interface_id" },
  // JSON would turn NaN into null, which means any IAID.
  { key: "iaid", label: "IAID", read: (text) => (Number.isFinite(+text) ? +text : text) },
  { key: "preferred_lifetime", label: "Preferred lifetime", example: "12h" },
  { key: "valid_lifetime", label: "Valid lifetime", example: "1d" },
  { key: "classes", label: "Classes", read: listOf },
  { key: "options", label: "Options", example: 'dns_servers = ["2001:db8::53"]' },
];
const FIELDS = [...MAIN, ...OTHER];

function toml(value: unknown): string {
  if (Array.isArray(value)) return `[${value.map(toml).join(", ")}]`;
  return value instanceof Object ? `{ ${textOf(value)} }` : JSON.stringify(value);
}

function textOf(value: unknown): string {
  if (Array.isArray(value)) return value.join(", ");
  if (!(value instanceof Object)) return `${value ?? ""}`;
  return Object.entries(value)
    .map(([key, item]) => `${key} = ${toml(item)}`)
    .join(", ");
}

export const reservedOf = (host: Host) => [...host.addresses, ...host.prefixes, ...host.resolved].join(", ");

/** Everything but the name, addresses and prefixes. */
export function settingsOf(stored: Host) {
  const host: Host = stored.client ? { ...stored, ...stored.client, macs: stored.client.mac } : stored;
  return FIELDS.filter(({ key }) => key !== "addresses" && key !== "prefixes" && textOf(host[key]))
    .map(({ key, label }) => `${label} ${textOf(host[key])}`)
    .join(" · ");
}

/** The name of a lookup's answer is only a hash. */
export const labelOf = (host: Host) => host.client?.label ?? host.name;

export const hostPath = (name: string) => `hosts/${encodeURIComponent(name)}`;

/** Removes `host` unless it has changed since `etag`. */
export function removeAction(onDone: () => void, host: Host, etag: string | null): Action {
  return {
    verb: "Remove",
    subject: host.name,
    effect:
      "The client will lose its reserved addresses and prefixes when it next renews, even if they are inside a pool.",
    children: <p className="wraps">{visible([reservedOf(host), settingsOf(host)].filter(Boolean).join(" · "))}</p>,
    run: () => call("DELETE", hostPath(host.name), { headers: ifUnchanged(etag) }),
    onDone,
  };
}

/** Edits `old` unless it has changed since `etag`. If it has no name, adds a reservation that starts from it. */
export function hostAction(onDone: () => void, old: Partial<Host>, etag?: string | null): Action {
  const inputs = (fields: HostField[]) => (
    <div className="fields">
      {fields.map(({ key, label, example }) => (
        <Field
          key={key}
          name={key}
          label={label}
          placeholder={example && `e.g. ${example}`}
          defaultValue={textOf(old[key])}
        />
      ))}
    </div>
  );
  const run = ({ name = old.name ?? "", allow_lease_loss, ...values }: Values) => {
    const body: Record<string, unknown> = { ...old };
    for (const { key, read = String } of FIELDS) {
      const text = values[key];
      // Untouched fields keep their exact value.
      if (text !== textOf(body[key]).trim()) body[key] = text ? read(text) : undefined;
    }
    return call("PUT", hostPath(name), { body, query: { allow_lease_loss }, headers: ifUnchanged(etag) });
  };
  return {
    verb: old.name ? "Save" : "Add",
    subject: old.name ?? "host reservation",
    effect: "Identify the client by MAC address, DUID or relay port. It picks up the change when it next renews.",
    children: (
      <>
        {!old.name && <Field label="Name" name="name" required />}
        {inputs(MAIN)}
        <details open={OTHER.some(({ key }) => textOf(old[key]))}>
          <summary>Relay port and other settings</summary>
          {inputs(OTHER)}
        </details>
      </>
    ),
    run,
    onDone,
  };
}

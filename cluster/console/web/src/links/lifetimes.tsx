// Shows and edits a link's lifetimes.
import type { ConfiguredPool } from "../cluster";
import { Field, type Values } from "../components/Form";
import { Table } from "../components/Table";

export type Lifetimes = Record<string, string | number>;

/** `poolKey` overrides `key`. */
const FIELDS = [
  { key: "preferred", poolKey: "preferred_lifetime", label: "Preferred lifetime", example: "12h" },
  { key: "valid", poolKey: "valid_lifetime", label: "Valid lifetime", example: "1d" },
  { key: "t1", poolKey: "t1", label: "Renew time (T1)", example: "6h or 0.5" },
  { key: "t2", poolKey: "t2", label: "Rebind time (T2)", example: "10h or 0.8" },
] as const;

const fraction = new Intl.NumberFormat("en", { style: "percent", maximumFractionDigits: 1 });

/** `pools` are those of the active network, which include what they inherit. */
export function LifetimeTable({ pools }: { pools: ConfiguredPool[] }) {
  const text = (value?: string | number) => (typeof value === "number" ? fraction.format(value) : value);
  const rows = pools.map((pool) => [pool.name, ...FIELDS.map(({ poolKey }) => text(pool[poolKey]))]);
  return <Table what="lifetimes" head={["Pool", "Preferred", "Valid", "Renew (T1)", "Rebind (T2)"]} rows={rows} />;
}

export function LifetimeFields({ lifetimes = {}, pools = [] }: { lifetimes?: Lifetimes; pools?: ConfiguredPool[] }) {
  return FIELDS.map(({ key, poolKey, label, example }) => (
    <Field
      key={key}
      name={`lifetimes.${key}`}
      label={pools.some((pool) => poolKey in pool) ? `${label} (a pool overrides it)` : label}
      placeholder={`Inherited, or e.g. ${example}`}
      defaultValue={lifetimes[key]}
    />
  ));
}

export function editedLifetimes(old: Lifetimes, values: Values): Lifetimes | undefined {
  const lifetimes = { ...old };
  for (const { key } of FIELDS) {
    const text = values[`lifetimes.${key}`];
    if (!text) delete lifetimes[key];
    else if (text !== `${old[key]}`) lifetimes[key] = Number.isFinite(+text) ? +text : text;
  }
  return Object.keys(lifetimes).length > 0 ? lifetimes : undefined;
}

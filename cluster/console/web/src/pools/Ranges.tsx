import { bitsOf } from "../address";
import { Problem } from "../components/Problem";
import { usePage } from "../components/paging";
import { Table } from "../components/Table";
import { count } from "../format";

interface Range {
  first: string;
  last: string;
  length_bits: number;
  state: string;
  frontend: string | null;
  leases: number;
}

/** Each request makes the store count the leases in every range, so ranges are polled less often than pools. */
const POLL_INTERVAL_MS = 5000;

const withSlots = (range: Range) => ({
  ...range,
  slots: Number((bitsOf(range.last) - bitsOf(range.first)) >> BigInt(128 - range.length_bits)) + 1,
});

export function Ranges({ pool }: { pool: string }) {
  const { items: ranges, error, buttons } = usePage<Range>("ranges", [{ pool }], POLL_INTERVAL_MS);
  const row = ({ first, last, length_bits, state, frontend, leases, slots }: ReturnType<typeof withSlots>) => [
    <code key="range">{`${first === last ? first : `${first} – ${last}`}${length_bits < 128 ? ` (/${length_bits} prefixes)` : ""}`}</code>,
    <span key="state" className={`tag ${state === "closed" ? "warn" : state === "granted" ? "good" : ""}`}>
      {state === "free" ? "not granted" : state}
    </span>,
    frontend,
    `${count(leases)} of ${count(slots)}`,
    <span key="bar" className="bar">
      <i className="active" style={{ width: `${(100 * leases) / slots}%` }} />
    </span>,
  ];
  const head = ["Range", "State", "Frontend", "Lease records", "Usage"];
  return (
    <>
      <Problem>{error}</Problem>
      {ranges?.length === 0 && <p className="quiet">No ranges have been granted yet.</p>}
      {ranges?.[0] && <Table what={`ranges in ${pool}`} head={head} rows={ranges.map(withSlots).map(row)} />}
      {buttons}
    </>
  );
}

import { getAll, send, useLoad } from "./api";
import { Button } from "./components/Action";
import { save } from "./components/files";
import { Message, Problem } from "./components/Problem";
import { Table } from "./components/Table";
import { dateTime, plural } from "./format";
import { useRemembered } from "./remembered";

type AuditRecord = Record<
  "time" | "call" | "subject" | "role" | "name" | "certificate" | "token" | "from" | "result" | "reason",
  string
> & { number: number; previous_host_count: number };

const RECORDS_AT_FIRST = 1000;
const TONES: Record<string, string> = { done: "good", refused: "warn", denied: "bad" };

/** The calls whose names say too little. */
const REQUESTS: Record<string, string> = {
  "Admin/PutHosts": "Save hosts",
  "Admin/FindHoldings": "Search history",
  "Admin/ListChanges": "Read history",
  "Admin/RepeatNames": "Repeat DNS updates",
  "Admin/UnquarantineLease": "End quarantine",
};

/** Turns `Admin/DrainFrontend` into "Drain frontend". */
const requestOf = (call: string) =>
  REQUESTS[call] ?? call.replace(/.*\//, "").replace(/\B[A-Z]/g, (initial) => ` ${initial.toLowerCase()}`);

const textOf = ({ time, name, role, call, subject, result, reason, from, token, certificate }: AuditRecord) =>
  [dateTime(time), name, role, requestOf(call), subject, result || "unknown", reason, from, token, certificate].join(
    " ",
  );

/** Saves the hosts that a request changed or removed, in a file that can be imported. */
async function savePreviousHosts(number: number) {
  const response = await send("GET", "audit", { query: { after: number - 1, limit: 1, all_hosts: true } });
  const [item] = (await response.json()).items;
  if (item?.number !== number || !item.previous_hosts) throw new Error("the store no longer has these reservations");
  save(`hosts-before-${number}.json`, new Blob([JSON.stringify(item.previous_hosts, null, 2)]));
}

const cells = ({
  time,
  name,
  role,
  call,
  subject,
  result,
  reason,
  from,
  token,
  certificate,
  number,
  previous_host_count,
}: AuditRecord) => [
  <time key="time">{dateTime(time)}</time>,
  name && `${name} (${role})`,
  requestOf(call),
  <div key="subject" className="wraps">
    {subject}
  </div>,
  <div key="result" className="wraps">
    <span className={`tag ${TONES[result] ?? ""}`}>{result || "unknown"}</span> <Message>{reason}</Message>{" "}
    {previous_host_count > 0 && (
      <Button verb="Save previous hosts" subject={subject} work={() => savePreviousHosts(number)} />
    )}
  </div>,
  from,
  token
    ? `token ${token}`
    : certificate && (
        <span key="serial" title={certificate}>
          certificate
        </span>
      ),
];

export function Audit() {
  const [last, setLast] = useRemembered("last", RECORDS_AT_FIRST);
  const [filter, setFilter] = useRemembered("filter", "");
  // Not polled, because each read makes the leader commit an entry.
  const { data, error, refetch } = useLoad(
    (signal) => getAll<{ number: number; record: AuditRecord }>("audit", { last }, signal),
    last,
  );

  const records = data?.map(({ number, record }) => ({ ...record, number })).reverse() ?? [];
  const wanted = filter.trim().toLowerCase();
  const matching = records.filter((record) => textOf(record).toLowerCase().includes(wanted));
  return (
    <>
      <div className="row spread">
        <h1>Audit log</h1>
        <Button verb="Refresh" work={refetch} />
      </div>
      <Problem>{error}</Problem>
      {data && (
        <div className="card">
          <div className="row">
            <label>
              Filter <input type="search" value={filter} onChange={(event) => setFilter(event.target.value)} />
            </label>
            <p
              className="quiet"
              role="status"
            >{`${matching.length} of the latest ${plural(records.length, "record")}`}</p>
            {records.length >= last && <Button verb="Load older records" work={() => setLast(last * 10)} />}
          </div>
          <Table
            what="audit records"
            head={["Time", "User", "Request", "Subject", "Result", "From", "Credential"]}
            rows={matching.map(cells)}
          />
        </div>
      )}
    </>
  );
}

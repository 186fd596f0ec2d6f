import { useState } from "react";
import { getAll, useLoad } from "./api";
import { Button } from "./components/Action";
import { Problem } from "./components/Problem";
import { Table } from "./components/Table";
import { dateTime, plural } from "./format";

type AuditRecord = Record<
  "time" | "call" | "subject" | "role" | "name" | "certificate" | "token" | "from" | "result" | "reason",
  string
>;

const RECORDS_AT_FIRST = 1000;
const TONES: Record<string, string> = { done: "good", refused: "warn", denied: "bad" };

const textOf = ({ time, name, role, call, subject, result, reason, from, token, certificate }: AuditRecord) =>
  [dateTime(time), name, role, call, subject, result || "unknown", reason, from, token, certificate].join(" ");

const cells = ({ time, name, role, call, subject, result, reason, from, token, certificate }: AuditRecord) => [
  <time key="time">{dateTime(time)}</time>,
  name && `${name} (${role})`,
  call.split("/").at(-1),
  <div key="subject" className="wraps">
    {subject}
  </div>,
  <div key="result" className="wraps">
    <span className={`tag ${TONES[result] ?? ""}`}>{result || "unknown"}</span> {reason}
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
  const [last, setLast] = useState(RECORDS_AT_FIRST);
  const [filter, setFilter] = useState("");
  // Not polled, because each read makes the leader commit an entry.
  const { data, error, refetch } = useLoad(
    (signal) => getAll<{ record: AuditRecord }>("audit", { last }, signal),
    last,
  );

  const records = data?.map(({ record }) => record).reverse() ?? [];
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

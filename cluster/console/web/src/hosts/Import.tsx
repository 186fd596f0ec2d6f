// Imports host reservations from a file. The import makes the changes of its preview, or else shows a new one.
import { createRef, type Ref, useImperativeHandle, useState } from "react";
import { call, messageOf, problemOf } from "../api";
import { AllowLeaseLoss, Button, useActions } from "../components/Action";
import type { Values } from "../components/Form";
import { chooseFile } from "../components/files";
import { Message, Notes, Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { capitalize, count, plural } from "../format";

interface Report {
  added: number;
  updated: number;
  unchanged: number;
  skipped: number;
  refused_count: number;
  refused: { line: number; name: string; reason: string }[];
  warnings: string[];
  changes: Change[];
  plan: string;
}

interface Change {
  line: number;
  name: string;
  change: string;
  fields: { key: string; old: unknown; new: unknown }[];
  lease_loss: string | null;
}

/** Replaces the preview with a current one. */
type Refresh = (allowsLeaseLoss: boolean) => Promise<void>;

const shown = (value: unknown) =>
  (typeof value === "string" ? value : value === null ? "" : JSON.stringify(value)) || "none";

const dryRun = (body: ArrayBuffer, allow_lease_loss: boolean) =>
  call<Report>("POST", "hosts", { body, query: { dry_run: true, allow_lease_loss } });

export function ImportButton({ onDone }: { onDone: () => void }) {
  const { ask } = useActions();
  const preview = async () => {
    const file = await chooseFile();
    if (!file) return;
    const body = file.bytes;
    const refresh = createRef<Refresh>();
    ask({
      verb: "Import",
      subject: file.name,
      effect:
        "Each row updates the reservation with the same name. Fields without a column, and other reservations, are kept.",
      children: <Plan body={body} first={await dryRun(body, false)} ref={refresh} />,
      run: (values) => apply(body, values, refresh.current).finally(onDone),
    });
  };
  return <Button verb="Import CSV" work={preview} />;
}

async function apply(body: ArrayBuffer, query: Values, refresh: Refresh | null) {
  try {
    return await call("POST", "hosts", { body, query });
  } catch (failure) {
    const { code, report } = problemOf(failure) ?? {};
    if (report) return { details: <Result report={report as Report} /> };
    if (code !== "precondition_failed") throw failure;

    await refresh?.(Boolean(query.allow_lease_loss));
    throw new Error(`${messageOf(failure)}. Check the new preview.`);
  }
}

/** The preview, and the inputs that tie the import to it. */
function Plan({ body, first, ref }: { body: ArrayBuffer; first: Report; ref: Ref<Refresh> }) {
  const [report, setReport] = useState(first);
  const [error, setError] = useState("");
  const refresh: Refresh = async (allowsLeaseLoss) => {
    setReport(await dryRun(body, allowsLeaseLoss));
    setError("");
  };
  useImperativeHandle(ref, () => refresh);
  return (
    <>
      <Preview report={report} />
      <input type="hidden" name="expected_plan" value={report.plan} />
      <AllowLeaseLoss onChange={(isAllowed) => refresh(isAllowed).catch((failure) => setError(messageOf(failure)))} />
      {error && <Problem>{error}</Problem>}
    </>
  );
}

/** What an import with rejected rows has done. */
function Result({ report: { added, updated, refused_count, refused, warnings } }: { report: Report }) {
  const rows = refused.map(({ line, name, reason }) => [line, name, <Message key="reason">{reason}</Message>]);
  return (
    <>
      <Problem>{`imported ${plural(added + updated, "row")} and rejected ${count(refused_count)}.`}</Problem>
      <Notes label="Warnings" lines={warnings} tone="warn" />
      <Table what="rejected rows" head={["Line", "Name", "Reason"]} rows={rows} />
    </>
  );
}

function Preview({
  report: { added, updated, unchanged, skipped, refused_count, refused, warnings, changes },
}: {
  report: Report;
}) {
  const counts = { "to add": added, "to change": updated, unchanged, skipped, rejected: refused_count };
  const rows = [
    ...refused.map(({ line, name, reason }) => [
      line,
      name,
      <span key="tag" className="tag bad">
        rejected
      </span>,
      <Message key="reason">{reason}</Message>,
    ]),
    ...changes.map(({ line, name, change, fields, lease_loss }) => [
      line,
      name,
      <span key="tag" className={`tag ${change === "add" ? "good" : "warn"}`}>
        {change}
      </span>,
      <div key="details">
        {fields.map((field) => (
          <p
            key={field.key}
          >{`${field.key}: ${change === "add" ? "" : `${shown(field.old)} → `}${shown(field.new)}`}</p>
        ))}
        {lease_loss && <strong>{capitalize(lease_loss)}</strong>}
      </div>,
    ]),
  ];
  return (
    <>
      <p>
        <strong>
          {Object.entries(counts)
            .map(([what, rows]) => `${count(rows)} ${what}`)
            .join(", ")}
        </strong>
      </p>
      <Notes label="Warnings" lines={warnings} tone="warn" />
      {rows.length > 0 && <Table what="changes" head={["Line", "Name", "Result", "Details"]} rows={rows} />}
    </>
  );
}

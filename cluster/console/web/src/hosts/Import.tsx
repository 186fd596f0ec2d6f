// Imports host reservations from a file, after a preview.
import { call, problemOf } from "../api";
import { AllowLeaseLoss, Button, useActions } from "../components/Action";
import { chooseFile } from "../components/files";
import { Message, Notes } from "../components/Problem";
import { Table } from "../components/Table";
import { count, plural } from "../format";

interface Report {
  added: number;
  updated: number;
  unchanged: number;
  skipped: number;
  refused_count: number;
  refused: { line: number; name: string; reason: string }[];
  warnings: string[];
  changes: { line: number; name: string; change: string; fields: { key: string; old: unknown; new: unknown }[] }[];
}

const REFUSALS_SHOWN = 10;

const shown = (value: unknown) =>
  (typeof value === "string" ? value : value === null ? "" : JSON.stringify(value)) || "none";

export function ImportButton({ onDone }: { onDone: () => void }) {
  const { ask } = useActions();
  const preview = async () => {
    const file = await chooseFile();
    if (!file) return;
    const body = file.bytes;
    ask({
      verb: "Import",
      subject: file.name,
      effect: "Each row completely replaces the reservation with the same name. Other reservations are kept.",
      children: <Preview report={await call<Report>("POST", "hosts", { body, query: { dry_run: true } })} />,
      run: (query) => call("POST", "hosts", { body, query }).catch(explainRefusals).finally(onDone),
    });
  };
  return <Button verb="Import CSV" work={preview} />;
}

function explainRefusals(failure: unknown): never {
  const report = problemOf(failure)?.report as Report | undefined;
  if (!report) throw failure;
  const reasons = report.refused.slice(0, REFUSALS_SHOWN).map(({ line, reason }) => `\nLine ${line}: ${reason}`);
  throw new Error(
    `imported ${plural(report.added + report.updated, "row")} and rejected ${count(report.refused_count)}.${reasons.join("")}`,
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
    ...changes.map(({ line, name, change, fields }) => [
      line,
      name,
      <span key="tag" className={`tag ${change === "add" ? "good" : "warn"}`}>
        {change}
      </span>,
      fields.map((field) => (
        <p key={field.key}>{`${field.key}: ${change === "add" ? "" : `${shown(field.old)} → `}${shown(field.new)}`}</p>
      )),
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
      <AllowLeaseLoss />
    </>
  );
}

import { useState } from "react";
import { type Finding, useCluster } from "../cluster";
import { Message } from "../components/Problem";
import { capitalize } from "../format";
import { targetsOf } from "./targets";

export function Health() {
  const { status, problem } = useCluster();
  // Without the leader most findings are out of date, but an expired certificate may be the cause.
  const findings = status.findings.filter(({ check }) => !problem || check === "certificates");
  return (
    <>
      <Findings title="Needs action" tone="warn" findings={findings.filter(({ severity }) => severity === "action")} />
      <Findings title="For information" tone="lead" findings={findings.filter(({ severity }) => severity === "info")} />
    </>
  );
}

function Findings({ title, tone, findings }: { title: string; tone: string; findings: Finding[] }) {
  // On a phone, a few findings would fill the screen.
  const [startsOpen] = useState(() => matchMedia("(width >= 40rem)").matches);
  if (findings.length === 0) return null;
  return (
    <section className={`note health ${tone}`} aria-label={title}>
      <details open={startsOpen}>
        <summary>
          <h2>{title}</h2> ({findings.length})
        </summary>
        {findings.map((finding) => (
          <Advice key={finding.code} finding={finding} />
        ))}
      </details>
    </section>
  );
}

function Advice({ finding }: { finding: Finding }) {
  const { code, problem, details, remedy } = finding;
  const targets = targetsOf(finding, useCluster().network).filter(([, target]) => target !== location.hash);
  return (
    <div>
      {details.length === 1 ? (
        <strong>
          <Message>{problem}</Message>
        </strong>
      ) : (
        <details>
          <summary>
            <strong>{problem}</strong>
          </summary>
          <Message>{details.join("\n")}</Message>
        </details>
      )}
      {code !== "no_network" && (
        <p>
          <Message>{remedy.split("\n").map(capitalize).join("\n")}</Message>
        </p>
      )}
      <p className="row">
        {targets.map(([label, target]) => (
          <a key={target} href={target}>
            {label}
          </a>
        ))}
      </p>
    </div>
  );
}

import { type Finding, useCluster } from "../cluster";
import { Message } from "../components/Problem";
import { capitalize } from "../format";
import { href } from "../route";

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
  if (findings.length === 0) return null;
  return (
    <section className={`note health ${tone}`} aria-label={title}>
      <h2>{title}</h2>
      {findings.map(({ code, problem, details, remedy }) => (
        <div key={code}>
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
          <div>
            {code === "no_network" ? (
              <a href={href("network")}>Configure the network.</a>
            ) : (
              <Message>{remedy.split("\n").map(capitalize).join("\n")}</Message>
            )}
          </div>
        </div>
      ))}
    </section>
  );
}

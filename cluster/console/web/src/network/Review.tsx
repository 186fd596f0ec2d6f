// Previews the effects of an edit. Only reviewed text can be applied.
import { type SubmitEvent, useRef, useState } from "react";
import { call, messageOf } from "../api";
import { useCluster, usePermissions } from "../cluster";
import { Message, Problem } from "../components/Problem";
import { useShowMore } from "../components/Table";
import { capitalize } from "../format";
import type { Draft } from "./draft";

interface Plan {
  /** Null if there is no active configuration, or if the comparison failed (a warning explains why). */
  differences: string[] | null;
  /** Null for non-admins, who cannot request a dry run. */
  effects: string[] | null;
  warnings: string[];
  is_felt: boolean;
}

interface Props {
  draft: Draft;
  onApplied: (text: string, version: number, notice: string) => void;
}

export function Review({ draft: { text, base }, onApplied }: Props) {
  const { mayApply } = usePermissions();
  const { cluster } = useCluster().status;
  const button = useRef<HTMLButtonElement>(null);
  const [last, setLast] = useState<{ text: string; base: number; plan?: Plan; error?: string }>();
  const [isBusy, setBusy] = useState(false);
  const { plan, error } = last?.text === text && last.base === base ? last : { plan: undefined, error: undefined };
  const run = async (work: () => Promise<Plan | undefined>) => {
    if (isBusy) return;
    setBusy(true);
    setLast(undefined);
    try {
      setLast({ text, base, plan: await work() });
    } catch (failure) {
      setLast({ text, base, error: messageOf(failure) });
    }
    setBusy(false);
  };
  const review = () => run(() => call<Plan>("review", { text, base, note: "" }));
  const apply = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    const note = new FormData(event.currentTarget).get("note");
    // The form is about to be removed, so move the focus out of it.
    button.current?.focus();
    run(async () => {
      const { version, said: notice } = await call<{ version: number; said: string }>("apply", {
        text,
        base,
        note,
        agreed: plan?.is_felt,
      });
      onApplied(text, version, notice);
      return undefined;
    });
  };
  return (
    <section className="card" aria-labelledby="review">
      <div className="row spread">
        <h2 id="review">Changes</h2>
        <button ref={button} type="button" className={plan ? "" : "main"} aria-disabled={isBusy} onClick={review}>
          Review
        </button>
      </div>
      <Problem>{error}</Problem>
      <div aria-live="polite">
        {isBusy && <p className="quiet">Waiting for the store…</p>}
        {plan ? (
          <Outcome plan={plan} isFirst={base === 0} />
        ) : (
          <p className="quiet">Select Review to preview your changes before applying them.</p>
        )}
      </div>
      {plan && mayApply && plan.differences?.length !== 0 && (
        <form onSubmit={apply} className="apply">
          <label>
            Change note <input name="note" maxLength={250} />
          </label>
          {plan.is_felt && (
            <label>
              <input type="checkbox" required /> I understand that this change affects clients
            </label>
          )}
          <button type="submit" className="main" aria-disabled={isBusy}>{`Apply to ${cluster}`}</button>
        </form>
      )}
    </section>
  );
}

function Outcome({ plan: { differences, effects, warnings, is_felt }, isFirst }: { plan: Plan; isFirst: boolean }) {
  const list = (label: string, lines: string[], tone: string) =>
    lines.length > 0 && (
      <ul aria-label={label} className={`note ${tone}`}>
        {[...new Set(lines)].map((line) => (
          <li key={line}>
            <Message>{capitalize(line)}</Message>
          </li>
        ))}
      </ul>
    );
  const [shown, more] = useShowMore(differences ?? [], "differences", 50);
  return (
    <>
      {isFirst && !differences && <p>This will be the first network configuration.</p>}
      {differences?.length === 0 && <p>No changes from the active configuration.</p>}
      {shown.length > 0 && <pre className="differences">{shown.join("\n")}</pre>}
      {more}
      {list("Impact on clients", effects ?? [], "bad")}
      {list("Warnings", warnings, "warn")}
      {effects === null && <p className="quiet">Only an admin can preview the impact on leases and apply changes.</p>}
      {effects && !is_felt && shown.length > 0 && <p>No client will lose its lease or move to another server.</p>}
    </>
  );
}

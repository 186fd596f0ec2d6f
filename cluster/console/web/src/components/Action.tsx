// Buttons that change the cluster, their confirmation dialog, and the message that reports the result.
import { createContext, type ReactNode, type SubmitEvent, use, useEffect, useRef, useState } from "react";
import { messageOf, problemOf } from "../api";
import { useCluster } from "../cluster";
import { capitalize } from "../format";
import { usePermissions } from "../session";
import { type Values, valuesOf, withLabel } from "./Form";
import { Message, Problem } from "./Problem";

export interface Action {
  verb: string;
  subject: string;
  effect: string;
  /** Further inputs. Their values are passed to `run`. */
  children?: ReactNode;
  /** Returns null if the page shows the result itself, and `details` if they need the dialog's space. */
  run: (values: Values) => Promise<{ warnings?: string[]; details?: ReactNode } | null>;
  onDone?: () => void;
}

const Context = createContext({
  /** Opens a dialog that names the action's effect and the cluster. */
  ask: (_: Action) => {},
  report: (_result: string, _warnings?: string[]) => {},
  fail: (_: unknown) => {},
});

export const useActions = () => use(Context);

/** A button that is busy until `work` completes, and reports its failure. With a subject, it fits in a table row. */
export function Button({ verb, subject, work }: { verb: string; subject?: string; work: () => unknown }) {
  const { fail } = useActions();
  const [isBusy, setBusy] = useState(false);
  const click = async () => {
    if (isBusy) return;
    setBusy(true);
    await Promise.resolve(work()).catch(fail);
    setBusy(false);
  };
  return (
    <button
      type="button"
      className={subject && "small"}
      aria-label={subject && `${verb}: ${subject}`}
      aria-disabled={isBusy}
      onClick={click}
    >
      {verb}
    </button>
  );
}

export function ActionButton(action: Action) {
  const { ask } = useActions();
  return usePermissions().mayOperate && <Button verb={action.verb} subject={action.subject} work={() => ask(action)} />;
}

/** Keeps the dialog separate from its button, so that cluster updates cannot change the action being confirmed. */
export function ActionProvider({ children }: { children: ReactNode }) {
  const [action, ask] = useState<Action>();
  const [toast, setToast] = useState<{ tone: string; lines: string[] }>();
  const report = (result: string, warnings: string[] = []) =>
    setToast({ tone: warnings.length > 0 ? "warn" : "good", lines: [result, ...warnings] });
  const fail = (failure: unknown) => setToast({ tone: "bad", lines: [messageOf(failure)] });
  useEffect(() => {
    const dismiss = () => setToast(undefined);
    addEventListener("hashchange", dismiss);
    return () => removeEventListener("hashchange", dismiss);
  }, []);
  return (
    <Context value={{ ask, report, fail }}>
      {children}
      {action && <ConfirmDialog key={action.subject} action={action} onClose={() => ask(undefined)} />}
      <div role="status" className="toast">
        {toast && (
          <p className={`note ${toast.tone}`}>
            <Message>{toast.lines.map(capitalize).join("\n")}</Message>{" "}
            <button type="button" className="small" onClick={() => setToast(undefined)}>
              Dismiss
            </button>
          </p>
        )}
      </div>
    </Context>
  );
}

export function AllowLeaseLoss({ onChange }: { onChange?: (isAllowed: boolean) => void }) {
  return (
    <label className="row">
      <input
        type="checkbox"
        name="allow_lease_loss"
        value="true"
        onChange={(event) => onChange?.(event.target.checked)}
      />{" "}
      Allow clients to lose their leases
    </label>
  );
}

function ConfirmDialog({ action, onClose }: { action: Action; onClose: () => void }) {
  const { report } = useActions();
  const { cluster } = useCluster().status;
  const dialog = useRef<HTMLDialogElement>(null);
  const [failure, setFailure] = useState<{ message: string; code?: string }>();
  const [details, setDetails] = useState<ReactNode>();
  const [isBusy, setBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  const send = async (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    if (isBusy) return;

    const form = event.currentTarget;
    setBusy(true);
    try {
      const result = await action.run(valuesOf(form));
      action.onDone?.();
      if (result?.details) {
        setDetails(result.details);
      } else {
        if (result) report(`${action.verb}: ${action.subject}. Done.`, result.warnings);
        dialog.current?.close();
      }
    } catch (failure) {
      setFailure({ message: withLabel(messageOf(failure), form), code: problemOf(failure)?.code });
    }
    setBusy(false);
  };
  return (
    // A request cannot be cancelled once sent, so the dialog stays open until it completes.
    <dialog
      ref={dialog}
      aria-labelledby="question"
      aria-describedby="effect"
      onCancel={(event) => isBusy && event.preventDefault()}
      onClose={onClose}
    >
      <form onSubmit={send}>
        <h2 id="question">{`${action.verb}: ${action.subject}`}</h2>
        {details ? (
          <>
            <div id="effect">{details}</div>
            <div className="row end">
              {/* biome-ignore lint/a11y/noAutofocus: the focused button has just been removed */}
              <button type="button" className="main" autoFocus onClick={() => dialog.current?.close()}>
                Close
              </button>
            </div>
          </>
        ) : (
          <>
            <p id="effect">
              {action.effect} Cluster: <strong>{cluster}</strong>.
            </p>
            {action.children}
            <Problem>{failure?.message}</Problem>
            {failure?.code === "lease_loss" && <AllowLeaseLoss />}
            <div className="row end">
              <button type="button" disabled={isBusy} onClick={() => dialog.current?.close()}>
                Cancel
              </button>
              <button type="submit" className="main" aria-disabled={isBusy}>
                {isBusy ? "Waiting for the store…" : action.verb}
              </button>
            </div>
          </>
        )}
      </form>
    </dialog>
  );
}

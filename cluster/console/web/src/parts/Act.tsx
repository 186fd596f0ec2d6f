// Buttons that change something. Each says first what will happen, and where.
import { createContext, type ReactNode, type SubmitEvent, useContext, useEffect, useRef, useState } from "react";
import { call, messageOf } from "../api";
import { useCluster, useRights } from "../cluster";
import { sentence } from "../words";
import { Problem, Said } from "./Problem";

interface Act {
  verb: string;
  subject: string;
  effect: string;
  request: object;
  /** Further inputs. Their values are added to the request. */
  children?: ReactNode;
  onDone?: () => void;
}

const Ask = createContext((_: Act) => {});

export function ActButton(act: Act) {
  const ask = useContext(Ask);
  if (!useRights().mayOperate) return null;
  return (
    <button type="button" className="small" aria-label={`${act.verb}: ${act.subject}`} onClick={() => ask(act)}>
      {act.verb}
    </button>
  );
}

/** Holds the question apart from its button, so that what is asked stays the same while the cluster changes. */
export function Acts({ children }: { children: ReactNode }) {
  const [act, setAct] = useState<Act>();
  const [said, setSaid] = useState<string[]>([]);
  useEffect(() => {
    const dismiss = () => setSaid([]);
    addEventListener("hashchange", dismiss);
    return () => removeEventListener("hashchange", dismiss);
  }, []);
  return (
    <Ask value={setAct}>
      {children}
      {act && <Question act={act} onDone={setSaid} onClose={() => setAct(undefined)} />}
      <div role="status" className="toast">
        {said.length > 0 && (
          <p className={`note ${said.length > 1 ? "warn" : "good"}`}>
            <Said>{said.map(sentence).join("\n")}</Said>{" "}
            <button type="button" className="small" onClick={() => setSaid([])}>
              Dismiss
            </button>
          </p>
        )}
      </div>
    </Ask>
  );
}

function Question({ act, onDone, onClose }: { act: Act; onDone: (said: string[]) => void; onClose: () => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  const send = async (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    try {
      const request = { ...act.request, ...Object.fromEntries(new FormData(event.currentTarget)) };
      const { warnings } = await call<{ warnings: string[] }>("act", request);
      onDone([`${act.verb}: ${act.subject}. Done.`, ...warnings]);
      act.onDone?.();
      dialog.current?.close();
    } catch (failure) {
      setError(messageOf(failure));
    }
    setBusy(false);
  };
  return (
    // What is sent cannot be called back, so the dialog stays until its outcome is known.
    <dialog
      ref={dialog}
      aria-labelledby="question"
      aria-describedby="effect"
      onCancel={(event) => isBusy && event.preventDefault()}
      onClose={onClose}
    >
      <form onSubmit={send}>
        <h2 id="question">{`${act.verb}: ${act.subject}`}</h2>
        <p id="effect">
          {act.effect} Cluster: <strong>{useCluster().status.cluster}</strong>.
        </p>
        {act.children}
        <Problem>{error}</Problem>
        <div className="row end">
          <button type="button" disabled={isBusy} onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button type="submit" className="main" aria-disabled={isBusy}>
            {isBusy ? "Waiting for the store…" : act.verb}
          </button>
        </div>
      </form>
    </dialog>
  );
}

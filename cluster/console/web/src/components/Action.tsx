// Action buttons. Each opens a confirmation dialog that names the effect and the cluster.
import { createContext, type ReactNode, type SubmitEvent, useContext, useEffect, useRef, useState } from "react";
import { call, messageOf } from "../api";
import { useCluster, usePermissions } from "../cluster";
import { capitalize } from "../format";
import { Message, Problem } from "./Problem";

interface Action {
  verb: string;
  subject: string;
  effect: string;
  request: object;
  /** Further inputs. Their values are added to the request. */
  children?: ReactNode;
  onDone?: () => void;
}

const ConfirmContext = createContext((_: Action) => {});

export function ActionButton(action: Action) {
  const requestConfirmation = useContext(ConfirmContext);
  if (!usePermissions().mayOperate) return null;
  return (
    <button
      type="button"
      className="small"
      aria-label={`${action.verb}: ${action.subject}`}
      onClick={() => requestConfirmation(action)}
    >
      {action.verb}
    </button>
  );
}

/** Keeps the dialog separate from its button, so that cluster updates cannot change the action being confirmed. */
export function ActionProvider({ children }: { children: ReactNode }) {
  const [action, setAction] = useState<Action>();
  const [messages, setMessages] = useState<string[]>([]);
  useEffect(() => {
    const dismiss = () => setMessages([]);
    addEventListener("hashchange", dismiss);
    return () => removeEventListener("hashchange", dismiss);
  }, []);
  return (
    <ConfirmContext value={setAction}>
      {children}
      {action && <ConfirmDialog action={action} onDone={setMessages} onClose={() => setAction(undefined)} />}
      <div role="status" className="toast">
        {messages.length > 0 && (
          <p className={`note ${messages.length > 1 ? "warn" : "good"}`}>
            <Message>{messages.map(capitalize).join("\n")}</Message>{" "}
            <button type="button" className="small" onClick={() => setMessages([])}>
              Dismiss
            </button>
          </p>
        )}
      </div>
    </ConfirmContext>
  );
}

function ConfirmDialog({
  action,
  onDone,
  onClose,
}: {
  action: Action;
  onDone: (messages: string[]) => void;
  onClose: () => void;
}) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [error, setError] = useState<string>();
  const [isBusy, setBusy] = useState(false);
  useEffect(() => dialog.current?.showModal(), []);
  const send = async (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    if (isBusy) return;
    setBusy(true);
    try {
      const request = { ...action.request, ...Object.fromEntries(new FormData(event.currentTarget)) };
      const { warnings } = await call<{ warnings: string[] }>("act", request);
      onDone([`${action.verb}: ${action.subject}. Done.`, ...warnings]);
      action.onDone?.();
      dialog.current?.close();
    } catch (failure) {
      setError(messageOf(failure));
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
        <p id="effect">
          {action.effect} Cluster: <strong>{useCluster().status.cluster}</strong>.
        </p>
        {action.children}
        <Problem>{error}</Problem>
        <div className="row end">
          <button type="button" disabled={isBusy} onClick={() => dialog.current?.close()}>
            Cancel
          </button>
          <button type="submit" className="main" aria-disabled={isBusy}>
            {isBusy ? "Waiting for the store…" : action.verb}
          </button>
        </div>
      </form>
    </dialog>
  );
}

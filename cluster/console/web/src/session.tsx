// Who is using the console, and the login page.
import { createContext, type ReactNode, type SubmitEvent, use, useEffect, useEffectEvent, useState } from "react";
import { actAs, connection, isLocal, isUnavailable, messageOf, problemOf, RETRY_MS, send } from "./api";
import { Problem } from "./components/Problem";
import { visible } from "./format";
import { DraftProvider, isEdited, useDraft } from "./network/draft";

interface Session {
  /** Empty without TLS, where there is no access control. */
  name: string;
  role: string;
  method: "token" | "session" | "certificate" | "profile" | "proxy";
  expires: string | null;
  /** The profile of `leasehold console`. */
  source: string | null;
}

interface Login {
  session: Session;
  /** A reset or a failed logout, which the user must not miss. */
  notices: string[];
  dismiss: () => void;
  logOut: () => Promise<void>;
}

/** Why there is no session. */
interface Absence {
  error?: string;
  isBehindProxy?: boolean;
  /** The node cannot tell yet whether there is one. */
  isUnknown?: boolean;
}

const Context = createContext<Login | undefined>(undefined);

export const useLogin = () => use(Context) as Login;

export const useSession = () => useLogin().session;

/** Decides which buttons to show. The store enforces the permissions. */
export function usePermissions() {
  const { role } = useSession();
  return { mayOperate: role !== "viewer", mayApply: role === "admin" };
}

const whoAmI = async (): Promise<Session> =>
  (await send("GET", "session", { query: { stale: false }, asAnyone: true })).json();

async function logIn(token: string) {
  if (/[^!-~]/.test(token))
    throw new Error("this is not an API token. Paste only the token, which starts with `lha1-`.");
  connection.bearer = null;
  await send("POST", "session", { headers: { Authorization: `Bearer ${token}` }, asAnyone: true }).catch((failure) => {
    if (!isUnavailable(failure)) throw failure;
    // Creating a session needs quorum, but an outage is when the console is needed most.
    connection.bearer = token;
  });
  return whoAmI();
}

/** The URL can name a client or a search. */
const forgetRoute = () => history.replaceState(null, "", "#/");

async function endSession() {
  if (!connection.bearer) {
    await send("DELETE", "session").catch((failure) => {
      if (problemOf(failure)?.status !== 401) throw failure;
    });
  }
  connection.bearer = null;
  forgetRoute();
  // Leaves nothing in memory for the next user.
  location.reload();
}

function absenceOf(failure: unknown): Absence {
  const { code, status } = problemOf(failure) ?? {};
  if (!isLocal && code === "unauthenticated") return {};
  return {
    error: messageOf(failure),
    isBehindProxy: !isLocal && (status === 401 || code === "permission_denied"),
    isUnknown: isUnavailable(failure),
  };
}

/** Shows its children while the user is authenticated, and otherwise the login page. */
export function SessionProvider({ children }: { children: ReactNode }) {
  // Undefined while connecting.
  const [state, setState] = useState<Absence & { session?: Session }>();
  // The latest user, who owns the draft even after their session has ended.
  const [owner, setOwner] = useState<string>();
  const [notice, setNotice] = useState<string>();
  const [logoutFailure, setLogoutFailure] = useState<string>();

  const enter = (session: Session) => {
    actAs(session);
    if (owner !== undefined && owner !== session.name) forgetRoute();
    setOwner(session.name);
    setState({ session: { ...session, name: visible(session.name) } });
  };
  const onIdentified = useEffectEvent(enter);
  useEffect(() => {
    if (state && !state.isUnknown) return;
    let isCurrent = true;
    const identify = () =>
      whoAmI().then(
        (session) => isCurrent && onIdentified(session),
        (failure) => isCurrent && setState(absenceOf(failure)),
      );
    const timer = state && setTimeout(identify, RETRY_MS);
    if (!state) void identify();

    return () => {
      isCurrent = false;
      clearTimeout(timer);
    };
  }, [state]);

  useEffect(() => {
    connection.onOtherUser = () => {
      setNotice(
        "this tab was reset and its last request refused, because the browser is now logged in as another user or with another role.",
      );
      setState((old) => (old?.session ? undefined : old));
    };
    if (isLocal) return;
    connection.onUnauthenticated = () =>
      setState((old) =>
        old?.session
          ? {
              error: "your session has ended. Log in again to continue.",
              isBehindProxy: old.session.method === "proxy",
            }
          : old,
      );
  }, []);

  const dismiss = () => {
    setNotice(undefined);
    setLogoutFailure(undefined);
  };
  const logOut = () =>
    endSession().catch((failure) => {
      if (problemOf(failure)?.code === "other_user") return;
      setLogoutFailure(`logging out failed, so the session may still be valid: ${messageOf(failure)}`);
    });
  const submit = (token: string) => {
    dismiss();
    setState({});
    logIn(token).then(enter, (failure) => setState({ error: messageOf(failure) }));
  };
  return (
    <DraftProvider key={owner}>
      {state?.session ? (
        <Context
          value={{
            session: state.session,
            notices: [logoutFailure, notice].filter((text) => text !== undefined),
            dismiss,
            logOut,
          }}
        >
          {children}
        </Context>
      ) : (
        // A failed logout may have deleted the cookie, which must not pass for the end of the session.
        <LoginPage
          state={state && { ...state, error: logoutFailure ?? state.error }}
          onToken={submit}
          onContinue={() => setState(undefined)}
        />
      )}
    </DraftProvider>
  );
}

function LoginPage({
  state,
  onToken,
  onContinue,
}: {
  state?: Absence;
  onToken: (token: string) => void;
  onContinue: () => void;
}) {
  const [draft] = useDraft();
  const submit = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    onToken(`${new FormData(event.currentTarget).get("token")}`.trim());
  };
  return (
    <main className="login">
      <h1>{!state ? "Connecting…" : isLocal || state.isUnknown ? "Not connected" : "Log in to Leasehold"}</h1>
      <Problem>{state?.error}</Problem>
      {state?.isBehindProxy &&
        // Signing in leaves the page, and the draft is only in memory.
        (isEdited(draft) ? (
          <>
            <p>
              To keep your unapplied changes,{" "}
              <a href="./" target="_blank" rel="noopener">
                sign in from a new tab
              </a>{" "}
              and then continue here.
            </p>
            <button type="button" className="main" onClick={onContinue}>
              Continue
            </button>
          </>
        ) : (
          <button type="button" className="main" onClick={() => location.reload()}>
            Sign in again
          </button>
        ))}
      {state && !isLocal && !state.isBehindProxy && (
        <form className="card" onSubmit={submit}>
          <label>
            API token <input name="token" type="password" autoComplete="current-password" required />
          </label>
          <button type="submit" className="main">
            Log in
          </button>
          <p className="quiet">An administrator can create a token for you:</p>
          <pre>leasehold token create --api --name NAME --role operator</pre>
          <p className="quiet">
            To use a client certificate instead, import it into your browser and restart the browser.
          </p>
        </form>
      )}
    </main>
  );
}

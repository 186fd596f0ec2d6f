// Who is using the console, and the login page.
import { createContext, type ReactNode, type SubmitEvent, use, useEffect, useState } from "react";
import { connection, get, isLocal, isUnavailable, messageOf, problemOf, send } from "./api";
import { Problem } from "./components/Problem";

interface Session {
  /** Empty without TLS, where there is no access control. */
  name: string;
  role: string;
  method: "token" | "session" | "certificate" | "profile" | "proxy";
  expires: string | null;
  /** The profile of `leasehold console`. */
  source: string | null;
}

const Context = createContext<Session | undefined>(undefined);

export const useSession = () => use(Context) as Session;

/** Decides which buttons to show. The store enforces the permissions. */
export function usePermissions() {
  const { role } = useSession();
  return { mayOperate: role !== "viewer", mayApply: role === "admin" };
}

const whoAmI = () => get<Session>("session", { stale: false });

async function logIn(token: string) {
  if (/[^!-~]/.test(token))
    throw new Error("this is not an API token. Paste only the token, which starts with `lha1-`.");
  connection.bearer = null;
  await send("POST", "session", { headers: { Authorization: `Bearer ${token}` } }).catch((failure) => {
    if (!isUnavailable(failure)) throw failure;
    // Creating a session needs quorum, but an outage is when the console is needed most.
    connection.bearer = token;
  });
  return whoAmI();
}

export async function logOut() {
  if (!connection.bearer) {
    await send("DELETE", "session").catch((failure) => {
      // A node without quorum cannot revoke the session, but still deletes the cookie.
      if (!isUnavailable(failure) || !problemOf(failure)?.code) throw failure;
    });
  }
  connection.bearer = null;
  // Leaves nothing in memory for the next user.
  location.reload();
}

/** Shows its children while the user is authenticated, and otherwise the login page. */
export function SessionProvider({ children }: { children: ReactNode }) {
  const [state, setState] = useState<{ session?: Session; error?: string; isBehindProxy?: boolean }>();
  useEffect(() => {
    whoAmI().then(
      (session) => setState({ session }),
      (failure) => {
        const { code, status } = problemOf(failure) ?? {};
        if (!isLocal && code === "unauthenticated") setState({});
        else
          setState({
            error: messageOf(failure),
            isBehindProxy: !isLocal && (status === 401 || code === "permission_denied"),
          });
      },
    );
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
  if (state?.session) return <Context value={state.session}>{children}</Context>;
  const submit = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    setState({});
    logIn(`${new FormData(event.currentTarget).get("token")}`.trim()).then(
      (session) => setState({ session }),
      (failure) => setState({ error: messageOf(failure) }),
    );
  };
  return (
    <main className="login">
      <h1>{!state ? "Connecting…" : isLocal ? "Not connected" : "Log in to Leasehold"}</h1>
      <Problem>{state?.error}</Problem>
      {state?.isBehindProxy && (
        <button type="button" className="main" onClick={() => location.reload()}>
          Sign in again
        </button>
      )}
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

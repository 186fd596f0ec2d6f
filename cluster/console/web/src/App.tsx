import { useEffect, useRef } from "react";
import { Audit } from "./Audit";
import { connection } from "./api";
import { Client } from "./clients/Client";
import { Leases } from "./clients/Leases";
import { Search, SearchBox } from "./clients/Search";
import { type Cluster, ClusterContext } from "./cluster";
import { ActionProvider, Button } from "./components/Action";
import { Problem } from "./components/Problem";
import { Theme } from "./components/Theme";
import { Events } from "./Events";
import { dateTime } from "./format";
import { Hosts } from "./hosts/Hosts";
import { Link } from "./links/Link";
import { Links } from "./links/Links";
import { Network } from "./network/Network";
import { Overview } from "./overview/Overview";
import { usePolledCluster } from "./poll";
import { Pools } from "./pools/Pools";
import { href, useRoute } from "./route";
import { useLogin, useSession } from "./session";

const TITLES = new Map([
  ["", "Links"],
  ["overview", "Overview"],
  ["pools", "Pools"],
  ["leases", "Leases"],
  ["hosts", "Hosts"],
  ["clients", "Clients"],
  ["events", "Events"],
  ["audit", "Audit"],
  ["network", "Network"],
]);

export function App() {
  const { cluster, error } = usePolledCluster();
  const user = useSession();
  const { notices, dismiss, logOut } = useLogin();
  const { page, subject } = useRoute();
  const section = page === "client" ? "clients" : TITLES.has(page) ? page : "";
  const pages = [...TITLES].filter(([target]) => target !== "audit" || user.role === "admin");
  const main = useRef<HTMLElement>(null);
  const name = cluster?.status.cluster;
  useEffect(() => {
    document.title = [TITLES.get(section), name, "Leasehold"].filter(Boolean).join(" · ");
  }, [section, name]);
  useEffect(() => {
    // Move the focus as a page load would, for screen readers and keyboard users.
    const resetFocus = () => {
      main.current?.focus({ preventScroll: true });
      scrollTo(0, 0);
    };
    addEventListener("hashchange", resetFocus);
    return () => removeEventListener("hashchange", resetFocus);
  }, []);
  return (
    <ClusterContext value={cluster}>
      <ActionProvider>
        <header className="top">
          <button type="button" className="skip" onClick={() => main.current?.focus()}>
            Skip to content
          </button>
          <p className="brand">
            Leasehold <span>{name}</span>
          </p>
          <nav aria-label="Pages">
            {pages.map(([target, title]) => (
              <a key={target} href={href(target)} aria-current={target === section ? "page" : undefined}>
                {title}
              </a>
            ))}
          </nav>
          <SearchBox query={page === "clients" ? subject : ""} />
          {user.name && <p className="quiet user">{`${user.name} (${user.role})`}</p>}
          {["session", "token"].includes(user.method) && <Button verb="Log out" work={logOut} />}
        </header>
        <main ref={main} tabIndex={-1}>
          {notices.map((notice) => (
            <Problem key={notice}>{notice}</Problem>
          ))}
          {notices.length > 0 && <Button verb="Dismiss" work={dismiss} />}
          <Problem>{error}</Problem>
          {connection.isClosed && (
            <Button
              verb="Try again"
              work={() => {
                connection.isClosed = false;
              }}
            />
          )}
          {!error && cluster?.problem && <StoreProblem cluster={cluster} />}
          {cluster ? <Page page={page} subject={subject} /> : <h1>{error ? "Not connected" : "Connecting…"}</h1>}
        </main>
        <footer className="quiet">
          {user.source && `Connected using ${user.source}. `}
          {user.method === "session" && `This session ends at ${dateTime(user.expires)}. `}
          <a href="licenses.txt">Licenses</a> · <Theme />
        </footer>
      </ActionProvider>
    </ClusterContext>
  );
}

function StoreProblem({ cluster }: { cluster: Cluster }) {
  // The details change every second. Keep them outside the alert so that screen readers do not repeat them.
  return (
    <div className="note bad">
      <p role="alert">
        <strong>The store leader is unreachable.</strong> Frontend status is unavailable. Running frontends continue to
        serve clients from their reserves.
      </p>
      <p>{`Last updated at ${dateTime(cluster.updated)} from ${cluster.status.node}.`}</p>
      <pre>{cluster.problem}</pre>
    </div>
  );
}

function Page({ page, subject }: { page: string; subject: string }) {
  switch (page) {
    case "pools":
      return <Pools key={subject} opened={subject} />;
    case "leases":
      return <Leases key={subject} filters={subject} />;
    case "hosts":
      return <Hosts key={subject} filters={subject} />;
    case "clients":
      return <Search key={subject} text={subject} />;
    case "client":
      return <Client key={subject} duid={subject} />;
    case "events":
      return <Events />;
    case "audit":
      return <Audit />;
    case "network":
      return <Network />;
    case "overview":
      return <Overview section={subject} />;
    case "link":
      return <Link key={subject} name={subject} />;
    default:
      return <Links />;
  }
}

import { useEffect, useRef } from "react";
import { tryAgain } from "./api";
import { Client } from "./clients/Client";
import { Search, SearchBox } from "./clients/Search";
import { type Cluster, ClusterContext, usePolledCluster } from "./cluster";
import { ActionProvider } from "./components/Action";
import { Problem } from "./components/Problem";
import { Theme } from "./components/Theme";
import { Events } from "./Events";
import { duration } from "./format";
import { DraftProvider } from "./network/draft";
import { Network } from "./network/Network";
import { Overview } from "./overview/Overview";
import { Pools } from "./pools/Pools";
import { href, useRoute } from "./route";

const TITLES = new Map([
  ["", "Overview"],
  ["pools", "Pools"],
  ["clients", "Clients"],
  ["events", "Events"],
  ["network", "Network"],
]);

export function App() {
  const { cluster, error } = usePolledCluster();
  const { page, subject } = useRoute();
  const section = page === "client" ? "clients" : TITLES.has(page) ? page : "";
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
    <>
      <header className="top">
        <button type="button" className="skip" onClick={() => main.current?.focus()}>
          Skip to content
        </button>
        <p className="brand">
          Leasehold <span title={cluster?.source}>{name}</span>
        </p>
        <nav aria-label="Pages">
          {[...TITLES].map(([target, title]) => (
            <a key={target} href={href(target)} aria-current={target === section ? "page" : undefined}>
              {title}
            </a>
          ))}
        </nav>
        <SearchBox query={page === "clients" ? subject : ""} />
        {cluster?.user && <p className="quiet">{`${cluster.user.name} (${cluster.user.role})`}</p>}
        <Theme />
      </header>
      <main ref={main} tabIndex={-1}>
        <Problem>{error}</Problem>
        {error ? (
          <button type="button" onClick={tryAgain}>
            Try again
          </button>
        ) : (
          cluster?.problem && <StoreProblem cluster={cluster} />
        )}
        {cluster ? (
          <ClusterContext value={cluster}>
            <ActionProvider>
              <DraftProvider>
                <Page page={page} subject={subject} />
              </DraftProvider>
            </ActionProvider>
          </ClusterContext>
        ) : (
          <h1>{error ? "Not connected" : "Connecting…"}</h1>
        )}
      </main>
      <footer className="quiet">
        {cluster && `Connected using ${cluster.source}. `}
        <a href="licenses.txt">Licenses</a>
      </footer>
    </>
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
      <p>{`Last updated ${duration(cluster.age_ms)} ago from ${cluster.status.node}.`}</p>
      <pre>{cluster.problem}</pre>
    </div>
  );
}

function Page({ page, subject }: { page: string; subject: string }) {
  switch (page) {
    case "pools":
      return <Pools key={subject} opened={subject} />;
    case "clients":
      return <Search key={subject} text={subject} />;
    case "client":
      return <Client key={subject} duid={subject} />;
    case "events":
      return <Events />;
    case "network":
      return <Network />;
    default:
      return <Overview />;
  }
}

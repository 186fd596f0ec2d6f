import { type SubmitEvent, useEffect, useRef } from "react";
import { useLoad } from "../api";
import { useCluster } from "../cluster";
import { Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { colons, plural } from "../format";
import { HostTable } from "../hosts/Hosts";
import { href, leasesHref } from "../route";
import { find, traceTarget } from "./find";
import { Trace } from "./Trace";

const PLACES_SHOWN = 10;

/** Labels for the values of `matched_by` that are unclear on their own. */
const MATCH_LABELS = new Map([
  ["duid", "DUID"],
  ["history", "lease history"],
  ["host", "host reservation"],
  ["interface_id", "Interface-Id"],
  ["mac", "MAC address"],
  ["name", "DNS name"],
  ["peer_address", "link-local address"],
  ["relay_id", "Relay-Id"],
  ["relay_options", "relay options"],
  ["remote_id", "Remote-Id"],
  ["subscriber_id", "Subscriber-Id"],
]);

/** Dispatched by the search box to repeat the current search. */
const REPEAT_SEARCH = "search-again";

export function SearchBox({ query }: { query: string }) {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (input.current && query) input.current.value = query;
  }, [query]);
  useEffect(() => {
    const focus = (event: KeyboardEvent) => {
      if (event.key !== "/" || (event.target as Element).closest("input, select, [contenteditable], dialog")) return;
      event.preventDefault();
      input.current?.focus();
      input.current?.select();
    };
    addEventListener("keydown", focus);
    return () => removeEventListener("keydown", focus);
  }, []);
  const search = (event: SubmitEvent) => {
    event.preventDefault();
    const text = input.current?.value.trim();
    if (text === query) dispatchEvent(new Event(REPEAT_SEARCH));
    location.hash = href("clients", text);
  };
  return (
    <search>
      <form onSubmit={search}>
        <input
          ref={input}
          type="search"
          aria-label="Find a client"
          aria-keyshortcuts="/"
          placeholder="Find address, MAC, name…"
          spellCheck={false}
          autoCapitalize="none"
        />
      </form>
    </search>
  );
}

export function Search({ text }: { text: string }) {
  return (
    <>
      <h1>Clients</h1>
      {text ? (
        <Results text={text} />
      ) : (
        <p className="card">
          Press <kbd>/</kbd> to search for a client by current or previous address, prefix, DUID, MAC address,
          link-local address, DNS name, host reservation, link, relay address, Interface-Id, Remote-Id or Subscriber-Id.
          If nothing matches exactly, partial matches of at least three characters or bytes are shown.
        </p>
      )}
    </>
  );
}

function Results({ text }: { text: string }) {
  const { data, error, refetch } = useLoad((signal) => find(text, signal), text);
  const { network } = useCluster();
  useEffect(() => {
    addEventListener(REPEAT_SEARCH, refetch);
    return () => removeEventListener(REPEAT_SEARCH, refetch);
  }, [refetch]);
  const { clients = [], hosts = [], more } = data ?? {};
  const trace = data && traceTarget(text);
  const places = (["link", "pool"] as const).flatMap((kind) =>
    (network[kind] ?? []).flatMap(({ name }) =>
      name.toLowerCase().includes(text.toLowerCase()) ? { kind, name } : [],
    ),
  );
  const outcome = `${plural(clients.length, "client")} and ${plural(hosts.length, "host reservation")} found for`;
  return (
    <>
      <Problem>{error ?? data?.problem}</Problem>
      <p role="status">
        {data ? outcome : error ? "Search failed for" : "Searching for"} <bdi className="typed">{text}</bdi>.
        {more && " Some results are not shown; narrow the search."}
        {data &&
          !trace &&
          clients.length === 0 &&
          " Client names are searchable only on links with DNS updates enabled."}
      </p>
      <p className="row">
        {places.slice(0, PLACES_SHOWN).map(({ kind, name }) => (
          <a key={`${kind} ${name}`} href={leasesHref({ [kind]: name })}>{`Leases of ${kind} ${name}`}</a>
        ))}
      </p>
      {clients.length > 0 && (
        <div className="card">
          <Table
            what="clients"
            head={["DUID", "Matched by", "Lease", "State", "Link", "DNS name"]}
            rows={clients.map(({ duid, matched_by: by, partial, address, state, link, fqdn }) => [
              <a key="duid" href={href("client", duid)}>
                <code>{colons(duid)}</code>
              </a>,
              `${MATCH_LABELS.get(by) ?? by}${partial ? " (partial)" : ""}`,
              <code key="lease">{address}</code>,
              state,
              link,
              fqdn,
            ])}
          />
        </div>
      )}
      <HostTable hosts={hosts} onChange={refetch} />
      {trace && clients.every((client) => client.partial) && (
        <>
          <p>
            Clients that have never had a lease do not appear in search results. Start a trace to see incoming messages
            that match your search.
          </p>
          <Trace target={trace} />
        </>
      )}
    </>
  );
}

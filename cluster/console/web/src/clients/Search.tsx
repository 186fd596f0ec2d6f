import { type SubmitEvent, useEffect, useRef } from "react";
import { useCall } from "../api";
import { Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { colons, plural } from "../format";
import { href } from "../route";
import { Trace, type TraceTarget } from "./Trace";

interface SearchResults {
  clients: { duid: string; by: string; is_whole: boolean; lease: string; state: string; link: string; name?: string }[];
  hosts: { name: string; reserved: string[]; settings: string[] }[];
  more: boolean;
  problem?: string;
  trace: TraceTarget | null;
}

/** Labels for the values of `by` that are unclear on their own. */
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
          placeholder="Find a client: address, DUID, MAC, name, port"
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
  const { data, error, refetch } = useCall<SearchResults>("search", { text });
  useEffect(() => {
    addEventListener(REPEAT_SEARCH, refetch);
    return () => removeEventListener(REPEAT_SEARCH, refetch);
  }, [refetch]);
  const { clients = [], hosts = [], more, trace } = data ?? {};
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
      {clients.length > 0 && (
        <div className="card">
          <Table
            what="clients"
            head={["DUID", "Matched by", "Lease", "State", "Link", "DNS name"]}
            rows={clients.map(({ duid, by, is_whole, lease, state, link, name }) => [
              <a key="duid" href={href("client", duid)}>
                <code>{colons(duid)}</code>
              </a>,
              `${MATCH_LABELS.get(by) ?? by}${is_whole ? "" : " (partial)"}`,
              <code key="lease">{lease}</code>,
              state.toLowerCase(),
              link,
              name,
            ])}
          />
        </div>
      )}
      {hosts.length > 0 && (
        <div className="card">
          <Table
            what="host reservations"
            head={["Host reservation", "Addresses and prefixes", "Settings"]}
            rows={hosts.map(({ name, reserved, settings }) => [name, reserved.join(", "), settings.join(", ")])}
          />
        </div>
      )}
      {trace && !clients.some((client) => client.is_whole) && (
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

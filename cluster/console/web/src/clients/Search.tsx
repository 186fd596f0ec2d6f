import { type SubmitEvent, useEffect, useRef } from "react";
import { useCall } from "../api";
import { Problem } from "../parts/Problem";
import { Table } from "../parts/Table";
import { href } from "../route";
import { colons, counted } from "../words";
import { Trace, type Whom } from "./Trace";

interface Findings {
  clients: { duid: string; by: string; is_whole: boolean; lease: string; state: string; link: string; name?: string }[];
  hosts: { name: string; reserved: string[]; settings: string[] }[];
  more: boolean;
  problem?: string;
  trace: Whom | null;
}

/** Labels for the values of `by` that are unclear on their own. */
const MATCH_LABELS = new Map([
  ["earlier address", "previous address"],
  ["host", "host reservation"],
  ["name", "DNS name"],
  ["relay's options", "relay options"],
]);

/** Dispatched by the search box to repeat the current search. */
const AGAIN = "search-again";

export function SearchBox({ searched }: { searched: string }) {
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => {
    if (input.current && searched) input.current.value = searched;
  }, [searched]);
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
    if (text === searched) dispatchEvent(new Event(AGAIN));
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
          Press <kbd>/</kbd> to search for a client by current or previous address, DUID, hardware address, link-local
          address, DNS name, host reservation, relay address, Interface-Id, Remote-Id or Subscriber-Id. Partial matches
          require at least three characters or bytes.
        </p>
      )}
    </>
  );
}

function Results({ text }: { text: string }) {
  const { answer, error, again } = useCall<Findings>("search", { text });
  useEffect(() => {
    addEventListener(AGAIN, again);
    return () => removeEventListener(AGAIN, again);
  }, [again]);
  const { clients = [], hosts = [], more, trace } = answer ?? {};
  const outcome = `${counted(clients.length, "client")} and ${counted(hosts.length, "host reservation")} found for`;
  return (
    <>
      <Problem>{error ?? answer?.problem}</Problem>
      <p role="status">
        {answer ? outcome : error ? "Search failed for" : "Searching for"} <bdi className="typed">{text}</bdi>.
        {more && " Some results are not shown; narrow the search."}
        {answer &&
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
          <Trace whom={trace} />
        </>
      )}
    </>
  );
}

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

/** The event by which the box asks for the search that is shown already. */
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
          Type what you know of a client into the field above, which the key <kbd>/</kbd> reaches: an address that it
          has or had, its DUID, hardware or link-local address, name or host, its relay's address, or its Interface-Id,
          Remote-Id or Subscriber-Id. Three characters of a name, or three octets, are enough.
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
  const outcome = `${counted(clients.length, "client")} and ${counted(hosts.length, "host")} found for`;
  return (
    <>
      <Problem>{error ?? answer?.problem}</Problem>
      <p role="status">
        {answer ? outcome : error ? "No answer for" : "Searching for"} <bdi className="typed">{text}</bdi>.
        {more && " There are more, which are not shown."}
        {answer &&
          !trace &&
          clients.length === 0 &&
          " The store knows the names of clients only on links with DNS updates."}
      </p>
      {clients.length > 0 && (
        <div className="card">
          <Table
            what="clients"
            head={["DUID", "Found by", "Lease", "State", "Link", "Name"]}
            rows={clients.map(({ duid, by, is_whole, lease, state, link, name }) => [
              <a key="duid" href={href("client", duid)}>
                <code>{colons(duid)}</code>
              </a>,
              is_whole ? by : `${by}, in part`,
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
            what="hosts"
            head={["Host", "Reserved", "Settings"]}
            rows={hosts.map(({ name, reserved, settings }) => [name, reserved.join(", "), settings.join(", ")])}
          />
        </div>
      )}
      {trace && !clients.some((client) => client.is_whole) && (
        <>
          <p>
            A client that never got a lease is on no record. A trace shows its messages, if they carry what you typed.
          </p>
          <Trace whom={trace} />
        </>
      )}
    </>
  );
}

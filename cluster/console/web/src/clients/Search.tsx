import { type SubmitEvent, useEffect, useRef } from "react";
import { queryString, useLoad } from "../api";
import { useCluster } from "../cluster";
import { Field, valuesOf } from "../components/Form";
import { Notes, Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { colons, plural } from "../format";
import { HostTable } from "../hosts/Hosts";
import { href, leasesHref, useRoute } from "../route";
import { find, findHolders, traceTarget } from "./find";
import { HistoryCard } from "./History";
import { matchText } from "./match";
import { stateText } from "./states";
import { Trace, type TraceTarget } from "./Trace";
import { Unserved } from "./Unserved";

const PLACES_SHOWN = 10;
const LINE_IDS = ["interface_id", "remote_id", "subscriber_id"];

/** Dispatched by the search box to repeat the current search. */
const REPEAT_SEARCH = "search-again";

function useRepeat(search: () => void) {
  useEffect(() => {
    addEventListener(REPEAT_SEARCH, search);
    return () => removeEventListener(REPEAT_SEARCH, search);
  }, [search]);
}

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
  const { query } = useRoute();
  const { date, time } = Object.fromEntries(new URLSearchParams(query));
  const search = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    const { q, ...values } = valuesOf(event.currentTarget);
    // The Swedish locale gives ISO 8601.
    if (values.time) values.date ||= new Date().toLocaleDateString("sv");

    const when = queryString(values);
    if (q === text && when === query) dispatchEvent(new Event(REPEAT_SEARCH));
    location.hash = href("clients", q) + (when && `?${when}`);
  };
  return (
    <>
      <h1>Clients</h1>
      <form key={query} className="fields filters when" onSubmit={search}>
        <Field label="Search for" name="q" defaultValue={text} required />
        <Field label="On date" name="date" type="date" defaultValue={date} />
        <Field label="At time (optional)" name="time" type="time" defaultValue={time} />
        <button type="submit" className="main">
          Search
        </button>
      </form>
      {text && date ? (
        <Holders text={text} date={date} time={time} />
      ) : text ? (
        <Results text={text} />
      ) : (
        <p className="card">
          Press <kbd>/</kbd> to search for a client by current or previous address, prefix, DUID, MAC address,
          link-local address, DNS name, host reservation, link, relay address, Interface-Id, Remote-Id or Subscriber-Id.
          If nothing matches exactly, partial matches of at least three characters or bytes are shown. Add a date to see
          who had an address, a prefix or a line then.
        </p>
      )}
    </>
  );
}

function Holders({ text, date, time }: { text: string; date: string; time?: string }) {
  const { data, error, refetch } = useLoad((signal) => findHolders(text, date, time, signal), [text, date, time]);
  useRepeat(refetch);

  const holders = new Set(data?.items.map(({ duid }) => duid));
  const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
  return (
    <>
      <Problem>{error}</Problem>
      <p role="status">
        {data ? `${plural(holders.size, "holder")} found for` : error ? "Search failed for" : "Searching for"}{" "}
        <bdi className="typed">{text}</bdi>
        {` on ${date}${time ? ` at ${time}` : ""} (${zone}).`}
        {data?.items.length === 0 && " With a date, give a whole address, prefix, MAC address, DUID or line."}
      </p>
      {data && <HistoryCard history={data} />}
    </>
  );
}

function Results({ text }: { text: string }) {
  const { data, error, refetch } = useLoad((signal) => find(text, signal), text);
  const { network } = useCluster();
  useRepeat(refetch);

  const { clients = [], hosts = [], unserved = [], history = [], more } = data ?? {};
  const hasNoLease = clients.every((client) => client.partial);
  // A line's identifier can look like a MAC address or a DUID.
  const isLine = [...clients, ...unserved].some(
    ({ matched_by = "", partial }) => !partial && LINE_IDS.includes(matched_by),
  );
  const trace: TraceTarget = (!isLine && traceTarget(text)) || { by: "line", value: text };
  const places = (["link", "pool"] as const).flatMap((kind) =>
    (network[kind] ?? []).flatMap(({ name }) =>
      name.toLowerCase().includes(text.toLowerCase()) ? { kind, name } : [],
    ),
  );
  const total = new Set([...clients, ...unserved].map(({ duid }) => duid)).size;
  const outcome = `${plural(total, "client")} and ${plural(hosts.length, "host reservation")} found for`;
  return (
    <>
      <Problem>{error}</Problem>
      <Notes label="Incomplete results" tone="warn" lines={data?.problems ?? []} />
      <p role="status">
        {data ? outcome : error ? "Search failed for" : "Searching for"} <bdi className="typed">{text}</bdi>.
        {more && " Some results are not shown; narrow the search."}
        {data &&
          trace.by === "line" &&
          total === 0 &&
          " Client names are searchable only on links with DNS updates enabled."}
      </p>
      <p className="row">
        {places.slice(0, PLACES_SHOWN).map(({ kind, name }) => (
          <a key={`${kind} ${name}`} href={leasesHref({ [kind]: name })}>{`Leases of ${kind} ${name}`}</a>
        ))}
      </p>
      <Unserved clients={unserved} />
      {clients.length > 0 && (
        <div className="card">
          <Table
            what="clients"
            head={["DUID", "Matched by", "Lease", "State", "Link", "DNS name"]}
            rows={clients.map(({ duid, address, link, fqdn, ...match }) => [
              <a key="duid" href={href("client", duid)}>
                <code>{colons(duid)}</code>
              </a>,
              matchText(match),
              <code key="lease">{address}</code>,
              stateText(match),
              link,
              fqdn,
            ])}
          />
        </div>
      )}
      <HostTable hosts={hosts} onChange={refetch} />
      {history.length > 0 && <HistoryCard history={{ items: history }} />}
      {data && (isLine || hasNoLease || unserved.length > 0) && <Trace target={trace} />}
    </>
  );
}

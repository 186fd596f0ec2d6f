import { type SubmitEvent, useState } from "react";
import { call, type Query, queryString, send } from "../api";
import { matchText } from "../clients/match";
import { ActionButton, Button, useActions } from "../components/Action";
import { Choice, Field, valuesOf } from "../components/Form";
import { ExportButton } from "../components/files";
import { NameChoice } from "../components/NameChoice";
import { Problem } from "../components/Problem";
import { usePage } from "../components/paging";
import { Table } from "../components/Table";
import { words } from "../format";
import { href } from "../route";
import { usePermissions } from "../session";
import { type Host, hostAction, hostPath, labelOf, removeAction, reservedOf, settingsOf } from "./form";
import { ImportButton } from "./Import";

const STATES = {
  waiting: {
    tone: "warn",
    title:
      "An address may still be in use, or is unconfirmed after a restore. For the remedy, see leasehold hosts --waiting.",
  },
  in_effect: { tone: "", title: "Applies to the client's next message." },
  in_use: { tone: "good", title: "The client has a lease of a reserved address or prefix." },
};

const SOURCES = { file: "Network file", store: "Added or imported", lookup: "Lookups" };

/** Lookup answers are listed only on request, because they would bury the other hosts. */
const withSource = (query: Query): Query => ({ source: "file,store", ...query });

/** `filters` is a query string. */
export function Hosts({ filters }: { filters: string }) {
  const { mayOperate } = usePermissions();
  const query = Object.fromEntries(new URLSearchParams(filters));
  const [changes, setChanges] = useState(0);
  const reload = () => setChanges((changes) => changes + 1);
  const filter = (event: SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    const chosen = queryString(valuesOf(event.currentTarget));
    if (chosen === filters) reload();
    location.hash = href("hosts", chosen);
  };
  return (
    <>
      <div className="row spread">
        <h1>Host reservations</h1>
        <div className="row">
          <AddHost link={query.link} onDone={reload} />
          {mayOperate && <ImportButton onDone={reload} />}
          <ExportButton path="hosts.csv" query={withSource(query)} />
        </div>
      </div>
      <form className="fields filters" onSubmit={filter}>
        <NameChoice label="On link" kind="link" chosen={query.link} />
        <Choice
          label="Source"
          name="source"
          none="All but lookups"
          options={Object.keys(SOURCES)}
          labels={SOURCES}
          chosen={query.source}
        />
        <Field label="For MAC address" name="mac" defaultValue={query.mac} />
        <button type="submit" className="main">
          Show hosts
        </button>
      </form>
      <HostList key={changes} query={query} />
    </>
  );
}

export function AddHost({ link, onDone }: { link?: string; onDone: () => void }) {
  const { ask } = useActions();
  return usePermissions().mayOperate && <Button verb="Add host" work={() => ask(hostAction(onDone, { link }))} />;
}

/** `query` must not change. */
export function HostList({ query, onChange }: { query: Query; onChange?: () => void }) {
  const { items, error, refetch, buttons } = usePage<Host>("hosts", [withSource(query)]);
  const changed = () => {
    refetch();
    onChange?.();
  };
  return (
    <>
      <Problem>{error}</Problem>
      {items?.length === 0 && <p className="quiet">No host reservations.</p>}
      <HostTable hosts={items ?? []} onChange={changed} />
      {buttons}
    </>
  );
}

export function HostTable({ hosts, onChange }: { hosts: Host[]; onChange: () => void }) {
  const { ask } = useActions();
  const { mayOperate } = usePermissions();
  if (hosts.length === 0) return null;
  // The list may be outdated, so a dialog shows the host as it is now, and applies only to that version.
  const open = async (action: typeof removeAction, name: string) => {
    const response = await send("GET", hostPath(name));
    ask(action(onChange, await response.json(), response.headers.get("ETag")));
  };
  const row = (host: Host) => [
    <div key="name" className="wraps">
      {labelOf(host)}
      {host.partial && <p className="quiet">{matchText(host)}</p>}
    </div>,
    host.state && (
      <span key="state" className={`tag ${STATES[host.state].tone}`} title={STATES[host.state].title}>
        {words(host.state)}
      </span>
    ),
    reservedOf(host),
    <div key="settings" className="wraps long">
      {settingsOf(host)}
    </div>,
    host.source === "file" ? (
      <a key="file" href={href("network")}>
        In the network file
      </a>
    ) : host.source === "lookup" ? (
      <div key={host.name} className="row">
        <span className="tag">From a lookup</span>
        <ActionButton
          verb="Refresh"
          subject={labelOf(host)}
          effect="The outside system is asked again. The client picks up any change when it next renews."
          run={() => call("POST", "lookups/refresh", { body: { client: host.name } })}
          onDone={onChange}
        />
      </div>
    ) : (
      <div key={host.name} className="row">
        {mayOperate && <Button verb="Edit" subject={host.name} work={() => open(hostAction, host.name)} />}
        {mayOperate && <Button verb="Remove" subject={host.name} work={() => open(removeAction, host.name)} />}
      </div>
    ),
  ];
  return (
    <div className="card">
      <Table
        what="host reservations"
        head={["Host reservation", "State", "Addresses and prefixes", "Settings", "Actions"]}
        rows={hosts.map(row)}
      />
    </div>
  );
}

// A form that adds a link to the draft. The server writes the text, and the user reviews it like any other edit.
import { ifUnchanged, send } from "../api";
import { useCluster } from "../cluster";
import { Button, useActions } from "../components/Action";
import { Choice, Field, listOf, type Values } from "../components/Form";
import { type Draft, fetchDraft, normalize } from "./draft";

export function AddLink({ mayReplace, onAdded }: { mayReplace: () => boolean; onAdded: (draft: Draft) => void }) {
  const { ask } = useActions();
  const { network } = useCluster();
  const relationships = network.relationship?.map(({ name }) => name) ?? [];
  const run = async ({ name = "", prefixes, addresses, delegated, length, dns, relationship }: Values) => {
    const body = {
      prefixes: listOf(prefixes),
      relationship: relationship || undefined,
      pool: [addresses && { addresses }, delegated && { prefixes: delegated, delegated_length: Number(length) }].filter(
        Boolean,
      ),
      options: dns ? { dns_servers: listOf(dns) } : undefined,
    };
    // Fetched first, so that a change in between makes the review fail.
    const active = await fetchDraft();
    const response = await send("PUT", `links/${encodeURIComponent(name)}`, {
      body,
      query: { dry_run: true },
      headers: ifUnchanged(),
    });
    onAdded({ ...active, files: normalize((await response.json()).files) });
    return null;
  };
  const children = (
    <div className="fields">
      <Field label="Name" name="name" required />
      <Field label="On-link prefixes" name="prefixes" placeholder="e.g. 2001:db8:3::/64" required />
      <Field label="Address pool" name="addresses" placeholder="e.g. 2001:db8:3::/64" />
      <Field label="DNS servers" name="dns" placeholder="As for the whole network" />
      <Field label="Prefix pool" name="delegated" placeholder="e.g. 2001:db8:300::/40" />
      <Field label="Delegated length" name="length" type="number" min={1} max={128} defaultValue={56} required />
      {relationships.length > 0 && (
        <Choice
          label="Relationship"
          name="relationship"
          none="Default"
          options={relationships}
          chosen={network.auto ? "" : relationships[0]}
        />
      )}
    </div>
  );
  const effect = "Adds the link to the network file in the editor. Nothing changes until you apply it.";
  return (
    <Button
      verb="Add link"
      work={() => mayReplace() && ask({ verb: "Review", subject: "new link", effect, children, run })}
    />
  );
}

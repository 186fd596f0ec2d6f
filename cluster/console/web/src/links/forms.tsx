// Forms that change a link. The server edits the network file, and the user reviews the result like any other edit.
import { Fragment } from "react";
import { ifUnchanged, problemOf, send } from "../api";
import { type ConfiguredPool, useCluster } from "../cluster";
import { Button, useActions } from "../components/Action";
import { Choice, Field, listOf, type Values } from "../components/Form";
import { fetchDraft, mayReplace, normalize, useDraft } from "../network/draft";
import { href } from "../route";
import { usePermissions } from "../session";
import { editedLifetimes, LifetimeFields, type Lifetimes } from "./lifetimes";
import { editedOptions, OptionFields, type Options } from "./options";

/** A link as it is written. The forms keep the keys that they do not show. */
export interface WrittenLink {
  description?: string;
  prefixes?: string[];
  pool?: ConfiguredPool[];
  lifetimes?: Lifetimes;
  options?: Options;
}

export const linkPath = (name: string) => `links/${encodeURIComponent(name)}`;

/** The relationship that the key `frontends` stands for. It serves the links that name none. */
const IMPLIED = "main";

const EFFECT = "Shows the change in the network file. Nothing changes until you apply it.";

/** Returns a function that previews a request, and opens the review of the edited file. */
function usePropose() {
  const [, setDraft] = useDraft();
  return async (method: string, name: string, body?: object, headers?: Record<string, string>) => {
    // Fetched first, so that a change in between makes the review fail.
    const active = await fetchDraft();
    const response = await send(method, linkPath(name), { body, query: { dry_run: true }, headers });
    const files = normalize((await response.json()).files);
    setDraft({ ...active, files, proposed: files });
    location.hash = href("network");
    return null;
  };
}

/** The link's pools, and an empty one of each kind. */
function poolsOf({ pool = [] }: WrittenLink): ConfiguredPool[] {
  return [...pool, { addresses: "" }, { prefixes: "", delegated_length: 56 }];
}

function LinkFields({ link, isNew }: { link: WrittenLink; isNew: boolean }) {
  const pools = poolsOf(link);
  const suffix = (pool: ConfiguredPool, at: number) =>
    isNew ? "" : at < pools.length - 2 ? ` ${pool.name ?? at + 1}` : " to add";
  return (
    <>
      <Field label="Description" name="description" defaultValue={link.description} />
      <Field
        label="On-link prefixes"
        name="prefixes"
        placeholder="e.g. 2001:db8:3::/64"
        defaultValue={link.prefixes?.join(", ")}
        required={isNew}
      />
      {pools.map((pool, at) =>
        pool.prefixes === undefined ? (
          <Field
            key={`addresses${suffix(pool, at)}`}
            label={`Address pool${suffix(pool, at)}`}
            name={`pool.${at}`}
            placeholder="e.g. 2001:db8:3::/64"
            defaultValue={pool.addresses}
          />
        ) : (
          <Fragment key={`prefixes${suffix(pool, at)}`}>
            <Field
              label={`Prefix pool${suffix(pool, at)}`}
              name={`pool.${at}`}
              placeholder="e.g. 2001:db8:300::/40"
              defaultValue={pool.prefixes}
            />
            <Field
              label={isNew ? "Delegated length" : `Delegated length of pool${suffix(pool, at)}`}
              name={`length.${at}`}
              type="number"
              min={1}
              max={128}
              defaultValue={pool.delegated_length}
            />
          </Fragment>
        ),
      )}
      <LifetimeFields lifetimes={link.lifetimes} pools={link.pool} />
      <OptionFields options={link.options ?? {}} />
    </>
  );
}

function edited(link: WrittenLink, values: Values, isList: boolean): WrittenLink {
  const pools: ConfiguredPool[] = [];
  for (const [at, pool] of poolsOf(link).entries()) {
    const [text, length] = [values[`pool.${at}`], values[`length.${at}`]];
    if (!text) continue;
    const delegated_length = length ? Number(length) : undefined;
    pools.push(
      pool.prefixes === undefined ? { ...pool, addresses: text } : { ...pool, prefixes: text, delegated_length },
    );
  }
  const prefixes = values.prefixes ? listOf(values.prefixes) : undefined;
  const lifetimes = editedLifetimes(link.lifetimes ?? {}, values);
  const options = editedOptions(link.options ?? {}, values, isList);
  return { ...link, description: values.description || undefined, prefixes, lifetimes, pool: pools, options };
}

/** Sends the edited link, and again if the added option turns out to be a list, which only the server knows. */
async function withEdits(link: WrittenLink, values: Values, put: (link: WrittenLink) => Promise<null>) {
  try {
    return await put(edited(link, values, false));
  } catch (failure) {
    if (!problemOf(failure)?.detail.startsWith(`options.${values.option}: must be an array`)) throw failure;
    return put(edited(link, values, true));
  }
}

export function AddLink() {
  const [{ ask }, [draft], propose] = [useActions(), useDraft(), usePropose()];
  const { network, status } = useCluster();
  if (!usePermissions().mayApply || status.network_version === 0) return null;
  const relationships = network.relationship?.map(({ name }) => name) ?? [];
  // Naming the only relationship would tie the link to it, even after a change to `[auto]`.
  const hasChoice = relationships.length > (network.auto ? 0 : 1);
  const run = (values: Values) => {
    const relationship = values.relationship || undefined;
    return withEdits({}, values, (link) => propose("PUT", values.name ?? "", { ...link, relationship }, ifUnchanged()));
  };
  const children = (
    <div className="fields">
      <Field label="Name" name="name" required />
      <LinkFields link={{}} isNew />
      {hasChoice && (
        <Choice
          label="Relationship"
          name="relationship"
          none="Default"
          options={relationships}
          chosen={network.auto || relationships.includes(IMPLIED) ? "" : relationships[0]}
        />
      )}
    </div>
  );
  const action = { verb: "Review", subject: "new link", effect: EFFECT, children, run };
  return <Button verb="Add link" work={() => mayReplace(draft) && ask(action)} />;
}

export function EditLink({ name }: { name: string }) {
  const [{ ask }, [draft], propose] = [useActions(), useDraft(), usePropose()];
  if (!usePermissions().mayApply) return null;
  const edit = async () => {
    if (!mayReplace(draft)) return;
    const link: WrittenLink = await (await send("GET", linkPath(name))).json();
    const run = async (values: Values) => {
      // The ETag covers the whole network, but only a change to this link conflicts with the form.
      const current = await send("GET", linkPath(name));
      if (JSON.stringify(await current.json()) !== JSON.stringify(link)) {
        throw new Error("someone else has changed this link. Cancel, and edit it again.");
      }
      return withEdits(link, values, (body) => propose("PUT", name, body, ifUnchanged(current.headers.get("ETag"))));
    };
    ask({
      verb: "Review",
      subject: `link ${name}`,
      effect: `To remove a pool or an option, clear its field. ${EFFECT}`,
      children: (
        <div className="fields">
          <LinkFields link={link} isNew={false} />
        </div>
      ),
      run,
    });
  };
  return (
    <div className="row">
      <Button verb="Edit link" work={edit} />
      <Button verb="Review removal" work={() => mayReplace(draft) && propose("DELETE", name)} />
    </div>
  );
}

import { type ChangeEvent, useEffect, useEffectEvent, useRef, useState } from "react";
import { call, messageOf, useCall } from "../api";
import { useCluster } from "../cluster";
import { Problem, Said } from "../parts/Problem";
import { Table } from "../parts/Table";
import { moment } from "../words";
import { isEdited, useDraft } from "./draft";
import { Editor } from "./Editor";
import { Review } from "./Review";

interface Version {
  version: number;
  at: string | null;
  by: string | null;
  note: string | null;
}

const EXAMPLE = `# An example to begin with. docs/network-file.md has all keys.
[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]

[[pool]]
name = "addresses"
link = "lan"
addresses = "2001:db8:1::/64"

[auto]
frontends = ["fe-a", "fe-b"]
`;

async function fetchVersion(version: number) {
  const stored = await call<{ version: number; text: string }>("network", { version });
  return { ...stored, text: stored.text || EXAMPLE };
}

function save(text: string) {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(new Blob([text], { type: "application/toml" }));
  link.download = "network.toml";
  link.click();
  URL.revokeObjectURL(link.href);
}

export function Network() {
  const { status, problem } = useCluster();
  const [draft, setDraft] = useDraft();
  const [error, setError] = useState<string>();
  const [said, setSaid] = useState("");
  const file = useRef<HTMLInputElement>(null);
  // The request has what makes it worth asking again.
  const versions = useCall<Version[]>("versions", [status.network_version, !problem]).answer ?? [];
  // Steps of `auto` raise the version in force too, and disturb no edit.
  const newer = versions.find(({ version }) => draft && version > draft.base);

  const attempt = (work: () => Promise<void>) => {
    setError(undefined);
    setSaid("");
    work().catch((failure) => setError(messageOf(failure)));
  };
  const mayReplace = () => !isEdited(draft) || confirm("The text in the editor is not applied. Replace it?");
  const setText = (text: string) => setDraft((draft) => draft && { ...draft, text, loaded: {} });
  const typed = (text: string) => setDraft((draft) => draft && { ...draft, text });
  const load = (keepsEdit: boolean) =>
    attempt(async () => {
      const { version, text } = await fetchVersion(0);
      setDraft((old) => (keepsEdit && isEdited(old) ? old : { text, loaded: {}, unedited: text, base: version }));
    });
  const follow = useEffectEvent(() => load(true));
  const isBehind = !draft || (newer !== undefined && !isEdited(draft));
  // biome-ignore lint/correctness/useExhaustiveDependencies: a store that is back is a reason to try again
  useEffect(() => {
    if (isBehind) follow();
  }, [isBehind, !problem]);
  const open = ({ target }: ChangeEvent<HTMLInputElement>) => {
    const chosen = target.files?.[0];
    // Otherwise the same file could not be chosen again.
    target.value = "";
    if (!chosen || !mayReplace()) return;
    attempt(async () => {
      const { text } = await call<{ text: string }>("decode", chosen).catch((failure) => {
        throw new Error(`the file ${chosen.name}: ${messageOf(failure)}`);
      });
      setText(text.replaceAll("\r\n", "\n"));
    });
  };
  const recall = (version: number) =>
    attempt(async () => {
      setText((await fetchVersion(version)).text);
      setSaid(`The editor has version ${version}. Review and apply it to put it in force again.`);
    });
  const row = ({ version, at, by, note }: Version) => [
    <button key="load" type="button" className="small" onClick={() => mayReplace() && recall(version)}>
      {`Load ${version}`}
    </button>,
    moment(at),
    by,
    note,
  ];

  return (
    <>
      <div className="row spread">
        <h1>Network</h1>
        {draft && (
          <div className="row">
            <input ref={file} type="file" hidden onChange={open} />
            <button type="button" onClick={() => file.current?.click()}>
              Open a file
            </button>
            <button type="button" onClick={() => save(draft.text)}>
              Save as a file
            </button>
            <button type="button" onClick={() => mayReplace() && load(false)}>
              Load what is in force
            </button>
          </div>
        )}
      </div>
      <Problem>{error}</Problem>
      <div role="status">
        {said && !newer && (
          <p className="note good">
            <Said>{said}</Said>
          </p>
        )}
      </div>
      {draft && newer && isEdited(draft) && (
        <p className="note warn" role="alert">
          {`${newer.by ?? "Somebody"} has applied version ${newer.version} since you began. Your text would undo that. `}
          <button type="button" className="small" onClick={() => setDraft({ ...draft, base: newer.version })}>
            Keep my text
          </button>
        </p>
      )}
      {draft && (
        <div className="editing">
          <section className="card" aria-label="Editor">
            <p className="quiet">
              {draft.base ? `Version ${draft.base}` : "The first network"}
              {isEdited(draft) && ", edited"}. The store keeps no comments, and fills in defaults: open your own file to
              keep its form.
            </p>
            <Editor draft={draft} onChange={typed} />
          </section>
          <div>
            <Review
              draft={draft}
              onApplied={(text, version, said) => {
                setDraft((draft) => draft && { ...draft, unedited: text, base: version });
                setSaid(said);
              }}
            />
            <section className="card" aria-labelledby="versions">
              <h2 id="versions">Versions</h2>
              <Table what="versions" head={["Version", "Applied", "By", "Note"]} rows={versions.map(row)} />
            </section>
          </div>
        </div>
      )}
    </>
  );
}

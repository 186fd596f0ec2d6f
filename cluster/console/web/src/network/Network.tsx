import { type ChangeEvent, useEffect, useEffectEvent, useRef, useState } from "react";
import { call, messageOf, useCall } from "../api";
import { useCluster } from "../cluster";
import { Message, Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { dateTime } from "../format";
import { isEdited, useDraft } from "./draft";
import { Editor } from "./Editor";
import { Review } from "./Review";

interface Version {
  version: number;
  at: string | null;
  by: string | null;
  note: string | null;
}

const EXAMPLE = `# Example network file. See docs/reference/network-file.md for all keys.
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
  const [notice, setNotice] = useState("");
  const file = useRef<HTMLInputElement>(null);
  // The arguments only serve to trigger a refetch when they change.
  const versions = useCall<Version[]>("versions", [status.network_version, !problem]).data ?? [];
  // `auto` also increments the active version, but its changes do not conflict with an edit.
  const newer = versions.find(({ version }) => draft && version > draft.base);

  const attempt = (work: () => Promise<void>) => {
    setError(undefined);
    setNotice("");
    work().catch((failure) => setError(messageOf(failure)));
  };
  const mayReplace = () => !isEdited(draft) || confirm("Discard your unapplied changes?");
  const setText = (text: string) => setDraft((draft) => draft && { ...draft, text, loaded: {} });
  const onEdit = (text: string) => setDraft((draft) => draft && { ...draft, text });
  const load = (keepsEdit: boolean) =>
    attempt(async () => {
      const { version, text } = await fetchVersion(0);
      setDraft((old) => (keepsEdit && isEdited(old) ? old : { text, loaded: {}, unedited: text, base: version }));
    });
  const refresh = useEffectEvent(() => load(true));
  const isBehind = !draft || (newer !== undefined && !isEdited(draft));
  // biome-ignore lint/correctness/useExhaustiveDependencies: retries when the store becomes reachable
  useEffect(() => {
    if (isBehind) refresh();
  }, [isBehind, !problem]);
  const open = ({ target }: ChangeEvent<HTMLInputElement>) => {
    const chosen = target.files?.[0];
    // Otherwise the same file could not be chosen again.
    target.value = "";
    if (!chosen || !mayReplace()) return;
    attempt(async () => {
      const { text } = await call<{ text: string }>("decode", chosen).catch((failure) => {
        throw new Error(`cannot open ${chosen.name}: ${messageOf(failure)}`);
      });
      setText(text.replaceAll("\r\n", "\n"));
    });
  };
  const loadVersion = (version: number) =>
    attempt(async () => {
      setText((await fetchVersion(version)).text);
      setNotice(`Loaded version ${version} into the editor. Review and apply it to make it active.`);
    });
  const row = ({ version, at, by, note }: Version) => [
    <button key="load" type="button" className="small" onClick={() => mayReplace() && loadVersion(version)}>
      {`Load ${version}`}
    </button>,
    dateTime(at),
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
              Open file
            </button>
            <button type="button" onClick={() => save(draft.text)}>
              Save to file
            </button>
            <button type="button" onClick={() => mayReplace() && load(false)}>
              Load active version
            </button>
          </div>
        )}
      </div>
      <Problem>{error}</Problem>
      <div role="status">
        {notice && !newer && (
          <p className="note good">
            <Message>{notice}</Message>
          </p>
        )}
      </div>
      {draft && newer && isEdited(draft) && (
        <p className="note warn" role="alert">
          {`${newer.by ?? "Another user"} applied version ${newer.version} while you were editing. Applying your draft would overwrite those changes. `}
          <button type="button" className="small" onClick={() => setDraft({ ...draft, base: newer.version })}>
            Keep my draft
          </button>
        </p>
      )}
      {draft && (
        <div className="editing">
          <section className="card" aria-label="Editor">
            <p className="quiet">
              {draft.base ? `Version ${draft.base}` : "New configuration"}
              {isEdited(draft) && " (modified)"}. Stored versions omit comments and include default values. To keep your
              comments and layout, open your own network file.
            </p>
            <Editor draft={draft} onChange={onEdit} />
          </section>
          <div>
            <Review
              draft={draft}
              onApplied={(text, version, notice) => {
                setDraft((draft) => draft && { ...draft, unedited: text, base: version });
                setNotice(notice);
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

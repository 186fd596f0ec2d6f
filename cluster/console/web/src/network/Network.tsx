import { useEffect, useState } from "react";
import { getAll, messageOf, useLoad } from "../api";
import { useCluster } from "../cluster";
import { chooseFile, save } from "../components/files";
import { Message, Problem } from "../components/Problem";
import { Table } from "../components/Table";
import { dateTime, visible } from "../format";
import { AddLink } from "../links/forms";
import { decode } from "./decode";
import { fetchDraft, isEdited, mayReplace, useDraft } from "./draft";
import { Editor } from "./Editor";
import { Review } from "./Review";

interface Version {
  version: number;
  about: { at: string | null; by: string; note: string } | null;
}

export function Network() {
  const { status, problem } = useCluster();
  const [draft, setDraft] = useDraft();
  const [error, setError] = useState<string>();
  const [notice, setNotice] = useState("");
  const [chosen, choose] = useState<string>();
  const file = draft?.files.find(({ name }) => name === chosen) ?? draft?.files[0];
  const fetchVersions = (signal: AbortSignal) => getAll<Version>("network/versions", {}, signal);
  const versions = useLoad(fetchVersions, [status.network_version, !problem]).data?.toReversed() ?? [];
  // `auto` also increments the active version, but its changes do not conflict with an edit.
  const newer = versions.find(({ version }) => draft && version > draft.base);

  // A change to comments alone creates no version, so the text is read again whenever the user returns to the page.
  const { data: active, ...source } = useLoad(() => fetchDraft(), [draft?.etag, status.network_version, !problem]);
  useEffect(() => {
    addEventListener("focus", source.refetch);
    return () => removeEventListener("focus", source.refetch);
  }, [source.refetch]);

  const isOutdated = !!active && active.etag !== draft?.etag;
  useEffect(() => {
    if (!isOutdated || isEdited(draft)) return;
    setDraft((old) => (isEdited(old) ? old : active));
    setNotice("");
  }, [isOutdated, active, draft, setDraft]);

  const attempt = (work: () => Promise<void>) => {
    setError(undefined);
    setNotice("");
    work().catch((failure) => setError(messageOf(failure)));
  };
  const setText = (text: string, loaded?: object) =>
    setDraft(
      (old) =>
        old && {
          ...old,
          loaded: loaded ?? old.loaded,
          files: old.files.map((other) => (other.name === file?.name ? { ...other, text } : other)),
        },
    );
  const loadActive = () => attempt(async () => setDraft(await fetchDraft()));
  const keepDraft = () =>
    attempt(async () => {
      const { base, etag, unedited } = await fetchDraft();
      setDraft((old) => old && { ...old, base, etag, unedited });
    });
  const open = () =>
    attempt(async () => {
      const opened = await chooseFile();
      if (opened && mayReplace(draft)) setText(decode(opened.name, opened.bytes), {});
    });
  const loadVersion = (version: number) =>
    attempt(async () => {
      const { files, loaded } = await fetchDraft(version);
      setDraft((old) => old && { ...old, files, loaded, proposed: undefined });
      setNotice(`Loaded version ${version} into the editor. Review and apply it to make it active.`);
    });
  const row = ({ version, about }: Version) => [
    <button key="load" type="button" className="small" onClick={() => mayReplace(draft) && loadVersion(version)}>
      {`Load ${version}`}
    </button>,
    <div key="at" className="date">
      {about && dateTime(about.at)}
    </div>,
    about?.by,
    about?.note,
  ];

  return (
    <>
      <div className="row spread">
        <h1>Network</h1>
        {draft && file && (
          <div className="row">
            <AddLink />
            <button type="button" onClick={open}>
              Open file
            </button>
            <button
              type="button"
              onClick={() => save(file.name.replace(/.*\//, ""), new Blob([file.text], { type: "application/toml" }))}
            >
              Save to file
            </button>
            <button type="button" onClick={() => mayReplace(draft) && loadActive()}>
              Load active version
            </button>
          </div>
        )}
      </div>
      <Problem>{error ?? source.error}</Problem>
      <div role="status">
        {notice && !newer && !draft?.proposed && (
          <p className="note good">
            <Message>{notice}</Message>
          </p>
        )}
      </div>
      {isOutdated && isEdited(draft) && (
        <p className="note warn" role="alert">
          {`${newer?.about?.by || "Another user"} applied ${newer ? `version ${newer.version}` : "a change"} while you were editing. Applying your draft would overwrite those changes. `}
          <button type="button" className="small" onClick={keepDraft}>
            Keep my draft
          </button>
        </p>
      )}
      {draft && file && (
        <div className="editing">
          <section className="card" aria-label="Editor">
            <p className="quiet">
              {draft.base ? `Version ${draft.base}` : "New configuration"}
              {isEdited(draft) && " (modified)"}.
              {draft.generated
                ? " This version has no stored text, so it is shown with default values and without comments."
                : " Every viewer can read this text, including its comments."}
            </p>
            {draft.files.length > 1 && (
              <select aria-label="File" value={file.name} onChange={(event) => choose(event.target.value)}>
                {draft.files.map(({ name }) => (
                  <option key={name} value={name}>
                    {visible(name)}
                  </option>
                ))}
              </select>
            )}
            <Editor key={file.name} draft={draft} file={file} onChange={setText} onChoose={choose} />
          </section>
          <div>
            <Review
              draft={draft}
              isProposed={draft.files === draft.proposed}
              onOutdated={source.refetch}
              onApplied={(applied, notice) => {
                setDraft((draft) => draft && { ...draft, ...applied, generated: false, proposed: undefined });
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

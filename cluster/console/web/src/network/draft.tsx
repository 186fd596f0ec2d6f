// The network file being edited. It persists across page navigation and sessions, until the user changes.
import { createContext, type Dispatch, type ReactNode, type SetStateAction, use, useEffect, useState } from "react";
import { problemOf, send } from "../api";

export interface SourceFile {
  name: string;
  text: string;
}

export interface Draft {
  /** The main file, followed by those that it includes. */
  files: SourceFile[];
  /** Changes identity whenever the text is loaded rather than typed. */
  loaded: object;
  /** The active version that the draft is based on, or 0 if there was none. */
  base: number;
  etag: string | null;
  /** The version has no stored text, so the server wrote one. */
  generated?: boolean;
  /** Text that a form has produced. Its review starts by itself. */
  proposed?: SourceFile[];
  /** The files as they were loaded from the store, or applied. */
  unedited: SourceFile[];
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

/** The editor converts line endings, which must not count as an edit. */
export const normalize = (files: SourceFile[]) =>
  files.map(({ name, text }) => ({ name, text: text.replace(/\r\n?/g, "\n") }));

/** Loads a version, by default the active one. */
export async function fetchDraft(version?: number): Promise<Draft> {
  const response = await send("GET", "network/source", { query: { version } }).catch((failure) => {
    if (version || problemOf(failure)?.status !== 404) throw failure;
    return Response.json({ version: 0, files: [{ name: "network.toml", text: EXAMPLE }] });
  });
  const { version: base, generated, files: stored } = await response.json();
  const files = normalize(stored);
  return { files, loaded: {}, base, etag: response.headers.get("ETag"), generated, unedited: files };
}

const Context = createContext<[Draft | undefined, Dispatch<SetStateAction<Draft | undefined>>]>([undefined, () => {}]);

export const useDraft = () => use(Context);

export const isSame = (one: SourceFile[], other: SourceFile[]) =>
  one.length === other.length && one.every(({ text }, at) => text === other[at]?.text);

export const isEdited = (draft?: Draft) => !!draft && !isSame(draft.files, draft.unedited);

export const mayReplace = (draft?: Draft) => !isEdited(draft) || confirm("Discard your unapplied changes?");

export function DraftProvider({ children }: { children: ReactNode }) {
  const state = useState<Draft>();
  const isDirty = isEdited(state[0]);
  useEffect(() => {
    if (!isDirty) return;
    const confirmUnload = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", confirmUnload);
    return () => removeEventListener("beforeunload", confirmUnload);
  }, [isDirty]);
  return <Context value={state}>{children}</Context>;
}

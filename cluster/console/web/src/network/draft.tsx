// The network file being edited. It persists across page navigation.
import { createContext, type Dispatch, type ReactNode, type SetStateAction, use, useEffect, useState } from "react";

export interface Draft {
  text: string;
  /** Changes identity whenever the text is loaded rather than typed. */
  loaded: object;
  /** The active version that the draft is based on, or 0 if there was none. */
  base: number;
  /** The text as it was loaded from the store, or applied. */
  unedited: string;
}

const Context = createContext<[Draft | undefined, Dispatch<SetStateAction<Draft | undefined>>]>([undefined, () => {}]);

export const useDraft = () => use(Context);

export const isEdited = (draft?: Draft) => draft?.text !== draft?.unedited;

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

// The text that is being edited. It outlasts a visit to the other pages.
import { createContext, type Dispatch, type ReactNode, type SetStateAction, use, useEffect, useState } from "react";

export interface Draft {
  text: string;
  /** Another object each time that the text comes from elsewhere than the keyboard. */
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
  const isAtRisk = isEdited(state[0]);
  useEffect(() => {
    if (!isAtRisk) return;
    const ask = (event: Event) => event.preventDefault();
    addEventListener("beforeunload", ask);
    return () => removeEventListener("beforeunload", ask);
  }, [isAtRisk]);
  return <Context value={state}>{children}</Context>;
}

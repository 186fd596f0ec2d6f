// State that Back and Forward restore, such as a list's page or filter.
import { useState } from "react";

const values = new Map<string, unknown>();

/** Identifies the current entry of the browser's history. */
function currentEntry(): string {
  if (!history.state) history.replaceState(crypto.randomUUID(), "");
  return history.state;
}

/** Like `useState`. `name` must be unique on the page. */
export function useRemembered<T>(name: string, initial: T): [T, (value: T) => void] {
  const [key] = useState(() => `${currentEntry()} ${name}`);
  const [value, setValue] = useState((values.get(key) as T | undefined) ?? initial);
  const remember = (value: T) => {
    values.set(key, value);
    setValue(value);
  };
  return [value, remember];
}

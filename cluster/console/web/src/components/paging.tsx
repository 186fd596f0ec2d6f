import { useState } from "react";
import { get, type Page, type Query, useLoad } from "../api";
import { ROWS_SHOWN } from "./Table";

/** One page of a list that is too long to load, and buttons to turn it. `query` must not change. */
export function usePage<T>(path: string, query: Query) {
  const [cursors, setCursors] = useState<string[]>([]);
  const { data, error, refetch } = useLoad(async (signal) => {
    let page: Page<T> = { items: [], next_cursor: cursors.at(-1) ?? "" };
    // A page can be empty without being the last.
    while (page.items.length === 0 && page.next_cursor !== null) {
      page = await get(path, { ...query, limit: ROWS_SHOWN, cursor: page.next_cursor }, signal);
    }
    return page;
  }, cursors);
  const next = data?.next_cursor;
  const buttons = (cursors.length > 0 || next) && (
    <div className="row pages">
      <button type="button" aria-disabled={cursors.length === 0} onClick={() => setCursors(cursors.slice(0, -1))}>
        Previous
      </button>
      <span role="status">{`Page ${cursors.length + 1}`}</span>
      <button type="button" aria-disabled={!next} onClick={() => next && setCursors([...cursors, next])}>
        Next
      </button>
    </div>
  );
  return { items: data?.items, error, refetch, buttons };
}

import { useState } from "react";
import { get, type Page, type Query, useLoad } from "../api";
import { ROWS_SHOWN } from "./Table";

interface Position {
  /** An index into the queries. */
  part: number;
  cursor: string;
}

/** One page of the results of `queries`, one after the other, and buttons to turn it. `queries` must not change. */
export function usePage<T>(path: string, queries: Query[], intervalMs?: number) {
  const [cursors, setCursors] = useState<Position[]>([]);
  const { data, error, refetch } = useLoad(
    async (signal) => {
      let { part, cursor } = cursors.at(-1) ?? { part: 0, cursor: "" };
      const items: T[] = [];
      // A page can be short without being the last.
      while (items.length < ROWS_SHOWN && part < queries.length) {
        const page = await get<Page<T>>(path, { ...queries[part], limit: ROWS_SHOWN - items.length, cursor }, signal);
        items.push(...page.items);
        cursor = page.next_cursor ?? "";
        if (!cursor) part++;
      }
      return { items, next: part < queries.length && { part, cursor } };
    },
    cursors,
    intervalMs,
  );
  const next = data?.next;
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

import { get, type Page, type Query, useLoad } from "../api";
import { useRemembered } from "../remembered";
import { ROWS_SHOWN } from "./Table";

interface Position {
  /** An index into the queries. */
  part: number;
  cursor: string;
}

const START: Position = { part: 0, cursor: "" };

/** Reads up to `limit` items, and returns where they end. */
async function read<T>(path: string, queries: Query[], from: Position, limit: number, signal: AbortSignal) {
  let { part, cursor } = from;
  const items: T[] = [];
  // A page can be short without being the last.
  while (items.length < limit && part < queries.length) {
    const page = await get<Page<T>>(path, { ...queries[part], limit: limit - items.length, cursor }, signal);
    items.push(...page.items);
    cursor = page.next_cursor ?? "";
    if (!cursor) part++;
  }
  return { items, end: { part, cursor } };
}

/** One page of the results of `queries`, one after the other, and buttons to turn it. `queries` must not change. */
export function usePage<T>(path: string, queries: Query[], intervalMs?: number) {
  const [cursors, setCursors] = useRemembered<Position[]>(JSON.stringify([path, queries]), []);
  const load = async (signal: AbortSignal) => {
    const { items, end } = await read<T>(path, queries, cursors.at(-1) ?? START, ROWS_SHOWN, signal);
    // The last page's items have been removed.
    if (items.length === 0 && cursors.length > 0) setCursors(cursors.slice(0, -1));

    // Neither a cursor nor another query means that there are more items.
    const following = await read(path, queries, end, 1, signal);
    return { items, next: following.items.length > 0 && end };
  };
  const { data, error, refetch } = useLoad(load, cursors, intervalMs);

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

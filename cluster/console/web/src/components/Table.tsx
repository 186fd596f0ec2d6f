import type { ReactNode } from "react";
import { count } from "../format";
import { useRemembered } from "../remembered";

export const ROWS_SHOWN = 25;

/** The first items of a list that may be long, and a button for more. */
export function useShowMore<T>(items: T[], what: string, step: number): [T[], ReactNode] {
  const [steps, setSteps] = useRemembered(`more ${what}`, 1);
  const shown = step * steps;
  const more = items.length > shown && (
    <ShowMore what={what} total={items.length} onClick={() => setSteps(steps * 2)} />
  );
  return [items.slice(0, shown), more];
}

export function ShowMore({ what, total, onClick }: { what: string; total: number; onClick: () => void }) {
  return (
    <button type="button" onClick={onClick}>
      {`Show more ${what} (${count(total)} in total)`}
    </button>
  );
}

export interface Order {
  column: string;
  isDescending: boolean;
}

interface TableProps {
  what: string;
  head: string[];
  rows: ReactNode[][];
  /** Makes the headings buttons that choose the order. The caller sorts the rows. */
  sorting?: { order: Order; onSort: (column: string) => void };
  className?: string;
  rowsShown?: number;
}

/** A table that scrolls horizontally on narrow screens. */
export function Table({ what, head, rows, sorting, className, rowsShown = ROWS_SHOWN }: TableProps) {
  const [shown, more] = useShowMore(rows, what, rowsShown);
  const direction = sorting?.order.isDescending ? "descending" : "ascending";
  return (
    <>
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: the keyboard must be able to scroll it */}
      <section className="scrolls" aria-label={`Table of ${what}`} tabIndex={0}>
        <table className={className}>
          <thead>
            <tr>
              {head.map((title) => (
                <th key={title} aria-sort={sorting?.order.column === title ? direction : undefined}>
                  {sorting ? (
                    <button type="button" onClick={() => sorting.onSort(title)}>
                      {title}
                    </button>
                  ) : (
                    title
                  )}
                </th>
              ))}
            </tr>
          </thead>
          <tbody>
            {shown.map((cells, row) => (
              // biome-ignore lint/suspicious/noArrayIndexKey: rows keep no state
              <tr key={row}>
                {head.map((title, at) => (
                  <td key={title}>{cells[at]}</td>
                ))}
              </tr>
            ))}
          </tbody>
        </table>
      </section>
      {more}
    </>
  );
}

/** A list of labelled values. Empty values are omitted. */
export function Facts({ facts }: { facts: Record<string, ReactNode> }) {
  const known = Object.entries(facts).filter(([, value]) => value || value === 0);
  return (
    <dl className="facts">
      {known.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

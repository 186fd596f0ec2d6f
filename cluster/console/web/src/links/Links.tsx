import { useMemo } from "react";
import { Problem } from "../components/Problem";
import { type Order, ShowMore, Table } from "../components/Table";
import { count, plural } from "../format";
import { Health } from "../overview/Health";
import { NEARLY_FULL } from "../pools/usage";
import { useRemembered } from "../remembered";
import { href } from "../route";
import { AddLink } from "./forms";
import { LinkState, poolText } from "./state";
import { BY_STATUS, type Row, useLinkList } from "./useLinkList";

const COLUMNS = ["Link", "State", "Usage", "In use", "Prefixes", "Pools", "Description"];

const cells = ({ name, state, usage_percent, in_use, prefixes, configured, description }: Row) => [
  <a key="name" className="short" href={href("link", name)}>
    {name}
  </a>,
  <LinkState key="state" state={state} />,
  configured.length > 0 && (
    <span key="usage" className="usage">
      <span className={`bar ${usage_percent >= 100 * NEARLY_FULL ? "full" : ""}`}>
        <i className="active" style={{ width: `${usage_percent}%`, minWidth: in_use && 2 }} />
      </span>
      {`${usage_percent}%`}
    </span>
  ),
  count(in_use),
  <code key="prefixes">{prefixes.join(", ")}</code>,
  <code key="pools">{configured.map(poolText).join(", ")}</code>,
  description && (
    <div key="description" className="wraps">
      {description}
    </div>
  ),
];

export function Links() {
  const [filter, setFilter] = useRemembered("filter", "");
  const [order, setOrder] = useRemembered<Order>("order", { column: "Link", isDescending: false });
  const { links, matches, total, error, showMore } = useLinkList(filter, order);
  const rows = useMemo(() => links?.map(cells), [links]);
  const onSort = (column: string) =>
    setOrder({ column, isDescending: column === order.column ? !order.isDescending : column in BY_STATUS });
  return (
    <>
      <div className="row spread">
        <h1>Links</h1>
        <AddLink />
      </div>
      <Health />
      <Problem>{error}</Problem>
      <div className="card">
        <div className="row spread">
          <label>
            Name or address{" "}
            <input
              type="search"
              autoCapitalize="none"
              value={filter}
              onChange={(event) => setFilter(event.target.value)}
            />
          </label>
          <p className="quiet" role="status">
            {rows && `${matches < total ? `${count(matches)} of ` : ""}${plural(total, "link")}`}
          </p>
        </div>
        {rows?.[0] && (
          <Table
            what="links"
            className="dense"
            head={COLUMNS}
            rows={rows}
            rowsShown={rows.length}
            sorting={{ order, onSort }}
          />
        )}
        {rows?.[0] && rows.length < matches && <ShowMore what="links" total={matches} onClick={showMore} />}
      </div>
    </>
  );
}

import { useState } from "react";
import { stateText } from "../clients/states";
import { activeIn } from "../cluster";
import { Problem } from "../components/Problem";
import { Facts, ShowMore } from "../components/Table";
import { count, duration, isTime, msUntil } from "../format";
import { useRemembered } from "../remembered";
import { href, leasesHref } from "../route";
import { Ranges } from "./Ranges";
import { inUse, type MergedPool, NEARLY_FULL, usage } from "./usage";
import { usePoolList } from "./usePoolList";

export function Pools({ opened }: { opened: string }) {
  const [filter, setFilter] = useRemembered("filter", opened);
  const [sortByUsage, setSortByUsage] = useRemembered("sort", false);
  const { pools, total, error, showMore } = usePoolList(filter, sortByUsage);
  return (
    <>
      <h1>Pools</h1>
      <div className="row">
        <label>
          Pool or link <input type="search" value={filter} onChange={(event) => setFilter(event.target.value)} />
        </label>
        <label>
          <input type="checkbox" checked={sortByUsage} onChange={(event) => setSortByUsage(event.target.checked)} />{" "}
          Sort by usage
        </label>
        <ul className="legend" aria-label="Legend">
          <li>
            <i className="active" /> active
          </li>
          <li>
            <i className="ended" /> ended, not yet reusable
          </li>
          <li>
            <i className="aside" /> reserved or registered
          </li>
        </ul>
      </div>
      <Problem>{error}</Problem>
      {pools?.length === 0 && <p className="quiet">No pools found.</p>}
      {pools?.map((pool) => (
        <PoolCard key={`${pool.name} ${pool.retired}`} pool={pool} defaultOpen={pool.name === opened} />
      ))}
      {pools && total > pools.length && <ShowMore what="pools" total={total} onClick={showMore} />}
    </>
  );
}

export function PoolRow({ pool }: { pool: MergedPool }) {
  const [share, used, active] = [usage(pool), inUse(pool), activeIn(pool.leases)];
  const width = (leases: number) => ({
    width: `${(100 * leases) / (Number(pool.size) || used || 1)}%`,
    minWidth: leases && 2,
  });
  const tags = {
    retired: pool.retired,
    shrinking: pool.shrinking,
    "no new clients": pool.renew_only,
    "closed after a restore": pool.waits_after_restore,
    "nearly full in one relationship":
      share < NEARLY_FULL && !pool.retired && pool.parts.some((part) => usage(part) >= NEARLY_FULL),
    "closed ranges": pool.closed !== "0",
  };
  const isNearlyFull = share >= NEARLY_FULL && !pool.retired;
  return (
    <>
      <span className="row spread">
        <span>
          <strong>{pool.name}</strong> {isNearlyFull && <span className="tag bad">{share < 1 && "nearly "}full</span>}
          {Object.entries(tags).map(
            ([name, applies]) =>
              applies && (
                <span key={name} className="tag warn">
                  {name}
                </span>
              ),
          )}
        </span>
        <span className="quiet">
          {pool.retired
            ? `${count(used)} still in use`
            : `${Math.floor(share * 100)}%, ${count(used)} of ${count(pool.size)}`}
        </span>
      </span>
      <span className={`bar ${isNearlyFull ? "full" : ""}`}>
        <i className="active" style={width(active)} />
        <i className="ended" style={width(used - active - pool.set_aside)} />
        <i className="aside" style={width(pool.set_aside)} />
      </span>
    </>
  );
}

function PoolCard({ pool, defaultOpen }: { pool: MergedPool; defaultOpen: boolean }) {
  const [isOpen, setOpen] = useRemembered(`pool ${pool.name} ${pool.retired}`, defaultOpen);
  const [showsRanges, setShowsRanges] = useState(false);
  const until = isTime(pool.closed_last)
    ? `reopens in ${duration(msUntil(pool.closed_last))}`
    : "operator action required";
  const shares = pool.shares.map(({ frontend, free }) => `${frontend} ${count(free)}`);
  const leases = pool.leases.map((leases) => `${count(leases.count)} ${stateText(leases)}`);
  return (
    <details className="card" open={isOpen} onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>
        <span className="pool">
          <PoolRow pool={pool} />
        </span>
      </summary>
      {isOpen && (
        <>
          <Facts
            facts={{
              Link: pool.link && <a href={href("link", pool.link)}>{pool.link}</a>,
              Relationship: pool.relationship,
              "Lease records": leases.join(", "),
              "In use": count(inUse(pool)),
              Available: !pool.retired && count(Math.max(0, Number(pool.size) - inUse(pool))),
              Granted: count(pool.granted),
              Reserve: shares.join(", "),
              "Not granted": count(pool.free),
              Closed: pool.closed !== "0" && `${count(pool.closed)}; ${until}`,
            }}
          />
          <div className="row">
            <a href={leasesHref({ pool: pool.name })}>Leases of this pool</a>
            {pool.link && <a href={leasesHref({ link: pool.link })}>Leases of its link</a>}
            <button type="button" className="small" onClick={() => setShowsRanges(!showsRanges)}>
              {showsRanges ? "Hide ranges" : "Show ranges"}
            </button>
          </div>
          {showsRanges && <Ranges pool={pool.name} />}
        </>
      )}
    </details>
  );
}

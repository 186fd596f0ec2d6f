import { type ClusterEvent, useCluster } from "./cluster";
import { Message } from "./components/Problem";
import { dateTime } from "./format";
import { useRemembered } from "./remembered";

export function Events() {
  const { events } = useCluster();
  const [filter, setFilter] = useRemembered("filter", "");
  const [onlyAlarms, setOnlyAlarms] = useRemembered("alarms", false);
  const matches = ({ subject, label, reason, alarm }: ClusterEvent) =>
    (alarm || !onlyAlarms) && `${subject} ${label} ${reason}`.toLowerCase().includes(filter.trim().toLowerCase());
  return (
    <>
      <h1>Events</h1>
      <div className="row">
        <label>
          Filter <input type="search" value={filter} onChange={(event) => setFilter(event.target.value)} />
        </label>
        <label>
          <input type="checkbox" checked={onlyAlarms} onChange={(event) => setOnlyAlarms(event.target.checked)} />{" "}
          Alarms only
        </label>
      </div>
      <div className="card">
        <EventList events={events.filter(matches)} />
      </div>
      <p className="quiet">
        This page covers the latest 200 events. Run <code>leasehold events</code> to list all stored events.
      </p>
    </>
  );
}

export function EventList({ events }: { events: ClusterEvent[] }) {
  return (
    <div role="log" aria-label="Events, newest first">
      {events.length === 0 && <p className="quiet">No events.</p>}
      <ol className="events">
        {events.map((event) => (
          <li key={event.number}>
            <time className="quiet">{dateTime(event.time)}</time>
            <span>
              {event.alarm && <span className="tag bad">alarm</span>} <strong>{event.subject}</strong> {event.label}
              {event.reason && (
                <span className="quiet">
                  : <Message>{event.reason}</Message>
                </span>
              )}
            </span>
          </li>
        ))}
      </ol>
    </div>
  );
}

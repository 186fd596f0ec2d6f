// Three-column cluster diagram. Everything that the lines show also appears as text in the boxes.
import { type ReactNode, useMemo } from "react";
import { call } from "../api";
import { type Frontend, type StoreNode, useCluster } from "../cluster";
import { ActionButton } from "../components/Action";
import { Message } from "../components/Problem";
import { useShowMore } from "../components/Table";
import { count, duration, latency, plural, rate } from "../format";
import { dutiesOf, linksByRelationship, servedAloneBy } from "./duties";
import { type Line, Lines } from "./Lines";

const LINKS_SHOWN = 5;
const TRANSFER_ATTEMPTS = 30;

export function Topology() {
  const cluster = useCluster();
  const { status, nodes, frontends, network, problem } = cluster;
  const linksOf = useMemo(() => linksByRelationship(network), [network]);
  const alarmsFirst = status.relationships.toSorted((a, b) => +(a.state === "NORMAL") - +(b.state === "NORMAL"));
  const [shown, more] = useShowMore(alarmsFirst, "relationships", 8);
  const pairs = shown.map((pair) => {
    const links = linksOf(pair.name);
    return { ...pair, links, duties: dutiesOf(pair, links, cluster) };
  });
  const leader = problem ? undefined : nodes.find((node) => node.role === "leader");
  const lines: Line[] = [
    ...frontends.map(({ info, is_heard }): Line => {
      const kind = is_heard ? "heard" : "broken";
      return { from: `node ${leader?.name}`, to: `frontend ${info.name}`, kind };
    }),
    ...pairs.flatMap(({ name, duties }) =>
      duties.map(({ frontend, line }) => ({ from: `frontend ${frontend}`, to: `pair ${name}`, kind: line })),
    ),
  ];
  return (
    <section className="card picture" aria-label="Cluster topology">
      {!problem && <Lines lines={lines} />}
      <Column title="Store">
        {nodes.map((node) => (
          <NodeBox key={node.raft_id} node={node} />
        ))}
      </Column>
      <Column title="Frontends">
        {frontends.map((frontend) => (
          <FrontendBox key={frontend.info.name} frontend={frontend} />
        ))}
      </Column>
      <Column title="Relationships" more={more}>
        {pairs.map(({ name, state, reason, links, duties }) => (
          <Box
            key={name}
            kind="pair"
            name={name}
            state={problem ? "unknown" : state}
            tone={
              problem ? "" : state === "NORMAL" ? "good" : duties.some((d) => d.line === "answers") ? "warn" : "bad"
            }
          >
            {duties.map(({ frontend, label }) => (
              <p key={frontend}>
                <strong>{frontend}</strong> {label}
              </p>
            ))}
            {links.length > 0 && (
              <p className="quiet">
                Links: {links.slice(0, LINKS_SHOWN).join(", ")}
                {links.length > LINKS_SHOWN && ` and ${plural(links.length - LINKS_SHOWN, "other link")}`}
              </p>
            )}
            {state === "RECOVER" && !problem && (
              <p className="quiet">
                <Message>{reason}</Message>
              </p>
            )}
          </Box>
        ))}
      </Column>
    </section>
  );
}

function Column({ title, children, more }: { title: string; children: ReactNode; more?: ReactNode }) {
  return (
    <div className="column">
      <h2>{title}</h2>
      <ul aria-label={title}>{children}</ul>
      {more}
    </div>
  );
}

interface BoxProps {
  kind: string;
  name: string;
  state: string;
  tone: string;
  action?: ReactNode;
  children: ReactNode;
}

function Box({ kind, name, state, tone, action, children }: BoxProps) {
  return (
    <li className={`box ${tone}`} data-box={`${kind} ${name}`}>
      <div className="row">
        <h3>{name}</h3>
        <span className={`tag ${tone}`}>{state}</span>
        {action}
      </div>
      {children}
    </li>
  );
}

/** Each request is one step of the transfer. */
async function makeLeader(name: string) {
  for (let attempt = 1; ; attempt++) {
    const step = await call<{ waits_for: string; warnings: string[] }>(
      "POST",
      `nodes/${encodeURIComponent(name)}/lead`,
    );
    if (!step.waits_for) return step;
    if (attempt === TRANSFER_ATTEMPTS) throw new Error(`the transfer has not completed: ${step.waits_for}`);
    await new Promise((elapsed) => setTimeout(elapsed, 500));
  }
}

function NodeBox({ node: { name, address, role, reachable } }: { node: StoreNode }) {
  const { problem, status } = useCluster();
  const isKnown = !problem || !reachable;
  const action = !problem && reachable && role === "follower" && (
    <ActionButton
      verb="Make leader"
      subject={name}
      effect="Transfers leadership to this node. Clients are not affected."
      run={() => makeLeader(name)}
    />
  );
  const state = !reachable ? "unreachable" : isKnown ? role : name === status.node ? "last to respond" : "unknown";
  const tone = !reachable ? "bad" : isKnown ? (role === "leader" ? "lead" : "good") : "";
  return (
    <Box kind="node" name={name} state={state} tone={tone} action={action}>
      <p className="quiet">{address}</p>
    </Box>
  );
}

function FrontendBox({ frontend: { info, state, is_heard, rates } }: { frontend: Frontend }) {
  const cluster = useCluster();
  if (cluster.problem) {
    return (
      <Box kind="frontend" name={info.name} state="unknown" tone="">
        <p className="quiet">Status is unavailable without the store leader.</p>
      </Box>
    );
  }
  const alone = servedAloneBy(info.name, cluster);
  const risk =
    alone.length > 0
      ? ` No partner is available for ${alone.join(", ")}, so new clients there will not be served.`
      : "";
  const effect = info.draining
    ? "The frontend will be granted ranges and resume serving clients."
    : `The frontend will return its ranges, and its partners will serve its clients until you undrain it.${risk}`;
  const run = () => call("POST", `frontends/${encodeURIComponent(info.name)}/${info.draining ? "undrain" : "drain"}`);
  const { activity } = info;
  const action = <ActionButton verb={info.draining ? "Undrain" : "Drain"} subject={info.name} {...{ effect, run }} />;
  const tone = state === "up" ? "good" : is_heard || state === "stopped" ? "warn" : "bad";
  return (
    <Box kind="frontend" name={info.name} state={state} tone={tone} action={action}>
      {rates && (
        <p>
          {rate(rates.answers)} replies/s{rates.waits_us[1] > 0 && `, p99 ${latency(rates.waits_us[1])}`}
        </p>
      )}
      {is_heard && activity?.reserve_pool && (
        <p className="quiet">
          Reserve: {count(activity.reserve)} in {activity.reserve_pool}
          {activity.reserve_lasts_ms !== null && `, enough for ${duration(activity.reserve_lasts_ms)}`}
        </p>
      )}
      {state === "down" && <p className="quiet">No heartbeat. It may still be serving clients.</p>}
      {info.links_down.slice(0, LINKS_SHOWN).map((entry) => (
        <p key={entry}>{entry}</p>
      ))}
    </Box>
  );
}

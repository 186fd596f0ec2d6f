// The cluster in three columns. The boxes say in words all that the lines between them show.
import type { ReactNode } from "react";
import { type Frontend, type StoreNode, useCluster } from "../cluster";
import { ActButton } from "../parts/Act";
import { useFirst } from "../parts/Table";
import { count, counted, span, wait } from "../words";
import { dutiesOf, servedAloneBy } from "./duties";
import { type Line, Lines } from "./Lines";

const LINKS_SHOWN = 5;

export function Picture() {
  const cluster = useCluster();
  const { status, nodes, frontends, pools, problem } = cluster;
  const alarmsFirst = status.relationships.toSorted((a, b) => +(a.state === "NORMAL") - +(b.state === "NORMAL"));
  const [shown, more] = useFirst(alarmsFirst, "relationships", 8);
  const pairs = shown.map((pair) => {
    const links = [...new Set(pools.flatMap((pool) => (pool.relationship === pair.name && pool.link) || []))];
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
    <section className="card picture" aria-label="The cluster">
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
            state={problem ? "not known" : state}
            tone={
              problem ? "" : state === "NORMAL" ? "good" : duties.some((d) => d.line === "answers") ? "warn" : "bad"
            }
          >
            {duties.map(({ frontend, words }) => (
              <p key={frontend}>
                <strong>{frontend}</strong> {words}
              </p>
            ))}
            {links.length > 0 && (
              <p className="quiet">
                on {links.slice(0, LINKS_SHOWN).join(", ")}
                {links.length > LINKS_SHOWN && ` and ${counted(links.length - LINKS_SHOWN, "other link")}`}
              </p>
            )}
            {state === "RECOVER" && !problem && <p className="quiet">{reason}</p>}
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
  act?: ReactNode;
  children: ReactNode;
}

function Box({ kind, name, state, tone, act, children }: BoxProps) {
  return (
    <li className={`box ${tone}`} data-box={`${kind} ${name}`}>
      <div className="row">
        <h3>{name}</h3>
        <span className={`tag ${tone}`}>{state}</span>
        {act}
      </div>
      {children}
    </li>
  );
}

function NodeBox({ node: { name, address, role, reachable } }: { node: StoreNode }) {
  const { problem, status } = useCluster();
  const isKnown = !problem || !reachable;
  const act = !problem && reachable && role === "follower" && (
    <ActButton
      verb="Make leader"
      subject={name}
      effect="The leader hands the leadership to this node. Clients notice nothing."
      request={{ act: "lead", node: name }}
    />
  );
  const state = !reachable ? "not heard" : isKnown ? role : name === status.node ? "heard last" : "not known";
  const tone = !reachable ? "bad" : isKnown ? (role === "leader" ? "lead" : "good") : "";
  return (
    <Box kind="node" name={name} state={state} tone={tone} act={act}>
      <p className="quiet">{address}</p>
    </Box>
  );
}

function FrontendBox({ frontend: { info, state, is_heard, answers, wait_us, reserve } }: { frontend: Frontend }) {
  const cluster = useCluster();
  if (cluster.problem) {
    return (
      <Box kind="frontend" name={info.name} state="not known" tone="">
        <p className="quiet">Only the leader hears it.</p>
      </Box>
    );
  }
  const alone = servedAloneBy(info.name, cluster);
  const risk = alone.length > 0 ? ` No partner serves ${alone.join(", ")}: new clients there will get no answer.` : "";
  const effect = info.draining
    ? "It gets ranges again, and answers its clients."
    : `It gives its ranges back, and leaves its clients to its partners until you let it serve again.${risk}`;
  const request = { act: "drain", frontend: info.name, on: !info.draining };
  const act = <ActButton verb={info.draining ? "Let serve" : "Drain"} subject={info.name} {...{ effect, request }} />;
  const tone = state === "live" ? "good" : is_heard || state === "stopped" ? "warn" : "bad";
  return (
    <Box kind="frontend" name={info.name} state={state} tone={tone} act={act}>
      {answers !== null && (
        <p>
          {counted(answers, "answer")} a second{wait_us !== null && `, 99 % in ${wait(wait_us)}`}
        </p>
      )}
      {reserve && (
        <p className="quiet">
          reserve: {count(reserve.leases)} of {reserve.pool}
          {reserve.lasts_ms !== null && `, for ${span(reserve.lasts_ms)}`}
        </p>
      )}
      {state === "not heard" && <p className="quiet">It may serve on by itself.</p>}
      {info.links_down.slice(0, LINKS_SHOWN).map((entry) => (
        <p key={entry}>{entry}</p>
      ))}
    </Box>
  );
}

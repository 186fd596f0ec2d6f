// Which frontend serves each relationship's clients, according to the store leader.
import { type Cluster, type Frontend, isServing, type Network, type Relationship } from "../cluster";

export interface Duty {
  frontend: string;
  line: "answers" | "stands-by" | "broken";
  label: string;
}

const serves = (frontend?: Frontend) => isServing(frontend?.info);

/** The frontend's relationships that have no other serving frontend. */
export function servedAloneBy(name: string, { frontends, status }: Cluster): string[] {
  const others = frontends.filter((other) => other.info.name !== name && serves(other)).map(({ info }) => info.name);
  return status.relationships
    .filter(
      ({ primary, secondary }) =>
        (primary === name || secondary === name) && !others.some((other) => other === primary || other === secondary),
    )
    .map((pair) => pair.name);
}

/** Returns a function that gives the links of a relationship's pools. */
export function linksByRelationship(network: Network): (name: string) => string[] {
  const owners = new Map(network.relationship?.flatMap(({ name, pools = [] }) => pools.map((pool) => [pool, name])));
  const links = new Map<string | undefined, Set<string>>(network.relationship?.map(({ name }) => [name, new Set()]));
  // The relationships that `auto` creates share all pools that no other lists.
  links.set(undefined, new Set());
  for (const { name, link } of network.pool ?? []) if (link) links.get(owners.get(name))?.add(link);
  return (name) => [...(links.get(name) ?? links.get(undefined) ?? [])];
}

/** `links` are those of the relationship's pools. */
export function dutiesOf(pair: Relationship, links: string[], { frontends, network, problem }: Cluster): Duty[] {
  const { answering, buckets } = network.relationship?.find(({ name }) => name === pair.name) ?? network.auto ?? {};
  const names = pair.secondary ? [pair.primary, pair.secondary] : [pair.primary];
  const partners = names.map((name) => frontends.find(({ info }) => info.name === name));
  // Each entry of `links_down` is a link's name, a colon and the reason.
  const down = partners.map((partner) =>
    links.filter((link) => partner?.info.links_down.some((entry) => entry.startsWith(`${link}: `))),
  );
  return names.map((frontend, at) => {
    const duty = (line: Duty["line"], label: string) => ({ frontend, line, label });
    const [own, other, ownDown = [], otherDown = []] = [partners[at], partners[1 - at], down[at], down[1 - at]];
    if (problem) return duty("stands-by", "status unknown");
    if (own?.info.draining) return duty("stands-by", "drained");
    if (!serves(own)) return duty("broken", own?.state ?? "never seen");
    if (links.length > 0 && ownDown.length === links.length) return duty("broken", "all links down");
    const exceptions = ownDown.length > 0 ? `, except on ${ownDown.join(", ")}` : "";
    const takenOver = otherDown.filter((link) => !ownDown.includes(link));
    const alone = takenOver.length > 0 ? `, and all clients on ${takenOver.join(", ")}` : "";
    if (!serves(other) || (links.length > 0 && takenOver.length === links.length)) {
      return duty("answers", `serving all clients${exceptions}`);
    }
    if (answering === "any") return duty("answers", `serving any client that reaches it${exceptions}`);
    if (buckets === "load-balancing") return duty("answers", `serving half of the clients${exceptions}${alone}`);
    if (at === 0) return duty("answers", `serving all clients${exceptions}`);
    return alone ? duty("answers", `serving clients on ${takenOver.join(", ")}`) : duty("stands-by", "on standby");
  });
}

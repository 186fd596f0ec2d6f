// Clients that asked and got nothing, with the reason and what to do.
import { Message } from "../components/Problem";
import { Facts, useShowMore } from "../components/Table";
import { capitalize, colons, count, dateTime } from "../format";
import { href } from "../route";
import { type ClientPath, portOf } from "./Lease";
import { type Matched, matchText } from "./match";

export interface UnservedClient extends ClientPath, Matched {
  last_asked: string | null;
  first_asked: string | null;
  attempts: number;
  frontend: string;
  link: string | null;
  link_address: string | null;
  duid: string | null;
  mac: string | null;
  lacks: string[];
  explanation: string;
  reply_message: string | null;
  advice: string;
}

const CLIENTS_SHOWN = 3;

export function Unserved({ clients }: { clients: UnservedClient[] }) {
  const [shown, more] = useShowMore(clients, "clients that were not served", CLIENTS_SHOWN);
  if (clients.length === 0) return null;
  return (
    <section className="card" aria-labelledby="unserved">
      <h2 id="unserved">Not served</h2>
      {shown.map((client) => (
        <Explanation key={JSON.stringify(client)} client={client} />
      ))}
      {more}
    </section>
  );
}

function Explanation({ client }: { client: UnservedClient }) {
  const { link, duid, reply_message } = client;
  return (
    <>
      <div className="note warn">
        <strong>
          <Message>{`${capitalize(client.explanation)}.`}</Message>
        </strong>
        {reply_message && (
          <p>
            Reply-Message: <bdi className="typed">{reply_message}</bdi>
          </p>
        )}
        <p>
          <Message>{`${capitalize(client.advice)}.`}</Message>
        </p>
      </div>
      <Facts
        facts={{
          "Last asked": dateTime(client.last_asked),
          "First asked": dateTime(client.first_asked),
          Attempts: count(client.attempts),
          "Did not get": client.lacks.join(", "),
          Link: link && <a href={href("link", link)}>{link}</a>,
          Relay: client.relay ?? "none",
          "Link-address": client.link_address,
          ...portOf(client),
          "MAC address": client.mac,
          DUID: duid && <a href={href("client", duid)}>{colons(duid)}</a>,
          Frontend: client.frontend,
          "Matched by": client.partial && matchText(client),
        }}
      />
    </>
  );
}

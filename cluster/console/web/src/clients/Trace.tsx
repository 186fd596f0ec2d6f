import { useEffect, useEffectEvent, useState } from "react";
import { messageOf, parse, send } from "../api";
import { Problem } from "../components/Problem";

export interface TraceTarget {
  by: "duid" | "link_layer" | "peer" | "line";
  value: string;
}

interface Block {
  number: number;
  is_message: boolean;
  text: string;
}

const BLOCKS_MAX = 200;
const SPAN_MS = 3_600_000;
/** Each holds a connection, and a browser opens only six for all tabs. */
const TRACES_MAX = 3;
/** Delay between a traced message and the page refresh, so that a chatty client does not overload the store. */
const REFRESH_DELAY_MS = 4000;
const TARGET_LABELS = {
  duid: "DUID",
  link_layer: "hardware address (from a relay option or the DUID)",
  peer: "source address",
  line: "Interface-Id, Remote-Id or Subscriber-Id",
};

/** Yields the data of server-sent events. `EventSource` can neither POST nor send a bearer token. */
async function* eventsOf(response: Response) {
  const reader = (response.body as ReadableStream).pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop() ?? "";
    yield* lines.filter((line) => line.startsWith("data:")).map((line) => parse(line.slice("data:".length)));
  }
}

export function Trace({ target: { by, value }, onMessage }: { target: TraceTarget; onMessage?: () => void }) {
  const [isOn, setOn] = useState(false);
  const [blocks, setBlocks] = useState<Block[]>([]);
  const [error, setError] = useState<string>();
  const notify = useEffectEvent(() => onMessage?.());
  useEffect(() => {
    if (!isOn) return;
    const abort = new AbortController();
    let timer: number | undefined;
    const follow = async () => {
      const { held = [] } = await navigator.locks.query();
      if (held.length > TRACES_MAX) throw new Error(`${TRACES_MAX} traces are running in other tabs; stop one of them`);
      const body = { [by]: value, span_ms: SPAN_MS };
      for await (const line of eventsOf(await send("POST", "trace", { body, signal: abort.signal }))) {
        if (line.detail) throw new Error(line.detail);
        setBlocks((old) => [{ ...line, number: (old[0]?.number ?? 0) + 1 }, ...old].slice(0, BLOCKS_MAX));
        if (!line.is_message || timer) continue;
        timer = window.setTimeout(() => {
          timer = undefined;
          notify();
        }, REFRESH_DELAY_MS);
      }
      throw new Error("the one-hour limit was reached");
    };
    setError(undefined);
    navigator.locks.request("trace", { mode: "shared" }, follow).catch((failure) => {
      if (abort.signal.aborted) return;
      setError(`trace stopped: ${messageOf(failure)}`);
      setOn(false);
    });
    return () => abort.abort();
  }, [isOn, by, value]);
  return (
    <section className="card" aria-labelledby="trace">
      <div className="row spread">
        <h2 id="trace">Live trace</h2>
        <button type="button" className={isOn ? "" : "main"} onClick={() => setOn(!isOn)}>
          {isOn ? "Stop trace" : "Start trace"}
        </button>
      </div>
      <p className="quiet">{`Shows how the frontends handle each message with this ${TARGET_LABELS[by]}, newest first. Times are in UTC.`}</p>
      <Problem>{error}</Problem>
      <div role="log" aria-label="Messages" className="trace">
        {blocks.map(({ number, is_message, text }) => (
          <pre key={number} className={is_message ? "message" : "quiet"}>
            {text}
          </pre>
        ))}
      </div>
    </section>
  );
}

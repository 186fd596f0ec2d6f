// Calls to the `leasehold console` process that serves this page.
import { useCallback, useEffect, useState } from "react";

/** Moves the access key from the URL, where it could leak, to local storage, where other tabs can use it. */
export function takeKey(): boolean {
  const key = location.hash.match(/^#key=(\w+)/)?.[1];
  if (!key) return false;
  localStorage.setItem("key", key);
  history.replaceState(null, "", "#/");
  return true;
}

/** Read once, so that this tab cannot switch to another cluster if a new console reuses the port. */
let key: string | null | undefined;
/** After a connection failure, another process may own the port and must not receive the key. */
let isLost = false;

export function tryAgain() {
  isLost = false;
}

export async function post(name: string, request: object, signal?: AbortSignal): Promise<Response> {
  const lost = new Error("cannot reach `leasehold console`. If it has exited, restart it and open the new link.");
  if (isLost) throw lost;
  key ??= localStorage.getItem("key");
  const response = await fetch(`api/${name}`, {
    method: "POST",
    headers: { Authorization: `Bearer ${key}` },
    body: request instanceof Blob ? request : JSON.stringify(request),
    signal,
  }).catch(() => {
    isLost ||= !signal?.aborted;
    throw lost;
  });
  if (!response.ok) throw new Error((await response.json()).error);
  return response;
}

export async function call<T>(name: string, request: object = {}, signal?: AbortSignal): Promise<T> {
  return (await post(name, request, signal)).json();
}

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

export interface Asked<T> {
  answer?: T;
  error?: string;
  again: () => void;
}

/** Makes a request and repeats it every `pauseMs`. On error, keeps the last response to the same request. */
export function useCall<T>(name: string, request: object, pauseMs?: number): Asked<T> {
  const asked = JSON.stringify(request);
  const [got, setGot] = useState<{ asked: string; answer?: T; error?: string }>();
  const [round, setRound] = useState(0);
  const again = useCallback(() => setRound((round) => round + 1), []);
  // biome-ignore lint/correctness/useExhaustiveDependencies: a new round is the reason to ask again
  useEffect(() => {
    const abort = new AbortController();
    let timer: number | undefined;
    const done = (outcome: { answer?: T; error?: string }) => {
      if (abort.signal.aborted) return;
      setGot((old) => ({ asked, answer: old?.asked === asked ? old.answer : undefined, ...outcome }));
      if (pauseMs) timer = window.setTimeout(again, pauseMs);
    };
    call<T>(name, JSON.parse(asked), abort.signal).then(
      (answer) => done({ answer }),
      (error) => done({ error: messageOf(error) }),
    );
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [name, asked, pauseMs, round, again]);
  return { ...(got?.asked === asked ? got : {}), again };
}

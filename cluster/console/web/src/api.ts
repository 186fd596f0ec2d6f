// Calls to the `leasehold console` process that serves this page.
import { useCallback, useEffect, useState } from "react";

/** Moves the access key from the URL, where it could leak, to local storage, where other tabs can use it. */
export function storeKey(): boolean {
  const key = location.hash.match(/^#key=(\w+)/)?.[1];
  if (!key) return false;
  localStorage.setItem("key", key);
  history.replaceState(null, "", "#/");
  return true;
}

/** Read once, so that this tab cannot switch to another cluster if a new console reuses the port. */
let key: string | null | undefined;
/** After a connection failure, another process may own the port and must not receive the key. */
let isDisconnected = false;

export function tryAgain() {
  isDisconnected = false;
}

export async function post(name: string, request: object, signal?: AbortSignal): Promise<Response> {
  const unreachable = new Error(
    "cannot reach `leasehold console`. If it has exited, restart it and open the new link.",
  );
  if (isDisconnected) throw unreachable;
  key ??= localStorage.getItem("key");
  const response = await fetch(`api/${name}`, {
    method: "POST",
    headers: { Authorization: `Bearer ${key}` },
    body: request instanceof Blob ? request : JSON.stringify(request),
    signal,
  }).catch(() => {
    isDisconnected ||= !signal?.aborted;
    throw unreachable;
  });
  if (!response.ok) throw new Error((await response.json()).error);
  return response;
}

export async function call<T>(name: string, request: object = {}, signal?: AbortSignal): Promise<T> {
  return (await post(name, request, signal)).json();
}

export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

export interface CallState<T> {
  data?: T;
  error?: string;
  refetch: () => void;
}

/** Makes a request and repeats it every `intervalMs`. On error, keeps the last response to the same request. */
export function useCall<T>(name: string, request: object, intervalMs?: number): CallState<T> {
  const body = JSON.stringify(request);
  const [result, setResult] = useState<{ body: string; data?: T; error?: string }>();
  const [round, setRound] = useState(0);
  const refetch = useCallback(() => setRound((round) => round + 1), []);
  // biome-ignore lint/correctness/useExhaustiveDependencies: `round` triggers a refetch
  useEffect(() => {
    const abort = new AbortController();
    let timer: number | undefined;
    const done = (outcome: { data?: T; error?: string }) => {
      if (abort.signal.aborted) return;
      setResult((old) => ({ body, data: old?.body === body ? old.data : undefined, ...outcome }));
      if (intervalMs) timer = window.setTimeout(refetch, intervalMs);
    };
    call<T>(name, JSON.parse(body), abort.signal).then(
      (data) => done({ data }),
      (error) => done({ error: messageOf(error) }),
    );
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [name, body, intervalMs, round, refetch]);
  return { ...(result?.body === body ? result : {}), refetch };
}

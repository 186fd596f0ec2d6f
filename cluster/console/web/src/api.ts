// Calls to the HTTP API of the store node or `leasehold console` process that serves this page.
import { useCallback, useEffect, useEffectEvent, useState } from "react";
import { visible } from "./format";

/** Whether `leasehold console` serves the page. Store nodes always use HTTPS. */
export const isLocal = location.protocol === "http:";

/** Moves the access key from the URL, where it could leak, to local storage, where other tabs can use it. */
export function storeKey(): boolean {
  const key = isLocal && location.hash.match(/^#key=(\w+)/)?.[1];
  if (!key) return false;
  localStorage.setItem("key", key);
  history.replaceState(null, "", "#/");
  return true;
}

export const connection = {
  /** Sent in place of a session cookie or certificate. */
  bearer: null as string | null,
  /** After `leasehold console` has exited, another process may own the port and must not receive the key. */
  isClosed: false,
  /** Without a leader, reads accept one node's possibly outdated data. */
  isStale: false,
  onUnauthenticated: () => {},
  /** The browser's credential, which all tabs share, is now that of another user or role. */
  onOtherUser: () => {},
};

/** The user whom this tab shows. The server refuses the tab's requests if they arrive as anyone else's. */
let acting: { header: string; requests: AbortController } | undefined;

/** A change of user also aborts the previous one's requests, so that none delivers data or leads to another. */
export function actAs({ role, name }: { role: string; name: string }) {
  // `fetch` sends each character as one byte.
  const header = String.fromCharCode(...new TextEncoder().encode(`${role}:${name}`));
  if (header === acting?.header) return;
  acting?.requests.abort();
  acting = { header, requests: new AbortController() };
}

export const RETRY_MS = 2000;

/** Problem details (RFC 9457). */
export class ApiError extends Error {
  constructor(readonly problem: { status: number; detail: string; code?: string; report?: unknown }) {
    super(problem.detail);
  }
}

/** No response arrived. */
class Unreachable extends Error {}

export const problemOf = (error: unknown) => (error instanceof ApiError ? error.problem : undefined);
export const isUnavailable = (error: unknown) => [503, 504].includes(problemOf(error)?.status ?? 0);
/** A load balancer responds with 502 while its node is down. */
const isTemporary = (error: unknown) =>
  error instanceof Unreachable || isUnavailable(error) || problemOf(error)?.status === 502;
export const messageOf = (error: unknown) => (error instanceof Error ? error.message : String(error));

/** Parameters that are empty, false or 0 are omitted. */
export type Query = Record<string, string | number | boolean | null | undefined>;

interface Options {
  query?: Query;
  body?: object;
  headers?: Record<string, string>;
  signal?: AbortSignal;
  /** For the requests that find out or change who the user is. */
  asAnyone?: boolean;
}

export const queryString = (query: Query) =>
  `${new URLSearchParams(Object.entries(query).flatMap(([name, value]) => (value ? [[name, `${value}`]] : [])))}`;

/** Parses JSON for display. Editors use `Response.json` instead, because they must send the text back unchanged. */
export function parse(json: string) {
  // A reviver makes parsing several times slower, so use it only if a string may have something to escape.
  if (visible(json) === json && !/\\[bfru]/.test(json)) return JSON.parse(json);
  return JSON.parse(json, (_, value) => (typeof value === "string" ? visible(value) : value));
}

export async function send(method: string, path: string, { query, body, headers, signal, asAnyone }: Options = {}) {
  const unreachable = new Unreachable(
    isLocal
      ? "cannot reach `leasehold console`. If it has exited, restart it and open the new link."
      : `cannot reach ${location.host}. If that store node is down, open the console on another one.`,
  );
  if (connection.isClosed) throw unreachable;
  const parameters = queryString({ stale: method === "GET" && connection.isStale, ...query });
  const isJson = body && !(body instanceof ArrayBuffer);
  const user = asAnyone ? undefined : acting;
  const aborted = AbortSignal.any([signal, user?.requests.signal].filter((one) => !!one));
  const response = await fetch(`v1/${path}${parameters && `?${parameters}`}`, {
    method,
    headers: {
      ...(connection.bearer && { Authorization: `Bearer ${connection.bearer}` }),
      ...(user && { "Leasehold-Expected-User": user.header }),
      ...(isJson && { "Content-Type": "application/json" }),
      ...headers,
    },
    body: isJson ? JSON.stringify(body) : body,
    signal: aborted,
    // Only a proxy redirects, to its sign-in page.
    redirect: "manual",
  }).catch(() => {
    connection.isClosed ||= isLocal && !aborted.aborted;
    throw unreachable;
  });
  if (response.ok) return response;
  const status = response.type === "opaqueredirect" ? 401 : response.status;
  if (status === 401 && user) connection.onUnauthenticated();
  // A load balancer's error page is not JSON.
  const problem = await response
    .text()
    .then(parse)
    .catch(() => ({}));
  if (problem.code === "other_user") connection.onOtherUser();
  throw new ApiError({ status, detail: `${location.host} responded with HTTP status ${status}`, ...problem });
}

export async function call<T = { warnings?: string[] }>(method: string, path: string, options?: Options): Promise<T> {
  return parse(await (await send(method, path, options)).text());
}

export const get = <T>(path: string, query?: Query, signal?: AbortSignal) => call<T>("GET", path, { query, signal });

export interface Page<T> {
  items: T[];
  next_cursor: string | null;
}

/** Reads every page of a list. */
export async function getAll<T>(path: string, query?: Query, signal?: AbortSignal): Promise<T[]> {
  const items: T[] = [];
  let cursor: string | null = null;
  do {
    const page: Page<T> = await get(path, { ...query, limit: 10_000, cursor }, signal);
    items.push(...page.items);
    cursor = page.next_cursor;
  } while (cursor);
  return items;
}

/** Headers for a write that must fail if the resource has changed or, without an ETag, if it exists. */
export const ifUnchanged = (etag?: string | null): Record<string, string> =>
  etag ? { "If-Match": etag } : { "If-None-Match": "*" };

/**
 * Runs `load` when `inputs` change, every `intervalMs`, and again while the node or the store is unavailable. On
 * error, keeps the last result for the same inputs.
 */
export function useLoad<T>(load: (signal: AbortSignal) => Promise<T>, inputs: unknown, intervalMs?: number) {
  const key = JSON.stringify([inputs]);
  const [result, setResult] = useState<{ key: string; data?: T; error?: string }>();
  const [round, setRound] = useState(0);
  const refetch = useCallback(() => setRound((round) => round + 1), []);
  const start = useEffectEvent(load);
  // biome-ignore lint/correctness/useExhaustiveDependencies: `round` triggers a refetch
  useEffect(() => {
    const abort = new AbortController();
    let timer: number | undefined;
    const done = (outcome: { data?: T; error?: string }, delayMs = intervalMs) => {
      if (abort.signal.aborted) return;
      setResult((old) => ({ key, data: old?.key === key ? old.data : undefined, ...outcome }));
      if (delayMs) timer = window.setTimeout(refetch, delayMs);
    };
    start(abort.signal).then(
      (data) => done({ data }),
      (error) => done({ error: messageOf(error) }, isTemporary(error) ? RETRY_MS : intervalMs),
    );
    return () => {
      abort.abort();
      clearTimeout(timer);
    };
  }, [key, intervalMs, round, refetch]);
  return { ...(result?.key === key ? result : {}), refetch };
}

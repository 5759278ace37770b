/** What the page asks of the edge: `api/` for the console's own questions, `scl/` for requests to the SCL. */

export interface Session {
  name: string;
  read_only: boolean;
  release: string;
  /** Nothing of the SCL is known before the edge has found its cluster. */
  scl: { id: string; base: string; authorities: string[]; uri: string; open: boolean } | null;
}

/** Totals of the cluster, and a page of its nodes and of its groups, first those that need a hand. */
export interface Overview {
  cluster: string;
  epoch: number;
  totals: { nodes: number; groups: number; asleep: number; moving: number; troubled: number; disk_bytes: number; entries_per_second: number };
  problems: { silent: Some<string>; not_ready: Some<{ address: string; why: string }>; leaderless: Some<string> };
  failover: { backup: { restorable_until: string | null; keys: { id: string }[] } | null; recovery_problems: string[] };
  nodes: Page<Member>;
  groups: Page<Group>;
  /** Of the nodes that the groups of this page are on. */
  addresses: Record<string, string>;
  /** Of the groups of this page. */
  entries_per_second: Record<number, number>;
}

export interface Some<T> {
  count: number;
  first: T[];
}

export interface Page<T> {
  /** Counted from 1. */
  page: number;
  pages: number;
  /** Rows of all pages. */
  found: number;
  rows: T[];
}

export interface Member {
  node: string;
  address: string;
  zone: string;
  release: string;
  state: "member" | "draining" | "leaving";
  answers: boolean;
  /** Why it cannot do its part; null: it can, or it does not answer. */
  not_ready: string | null;
  replicas: number;
  leaving: number;
  leads: number;
  disk_bytes: number | null;
  free_bytes: number | null;
}

export interface Group {
  group: number;
  name: string;
  leader: string | null;
  leader_address: string | null;
  term: number;
  committed_index: number;
  state: "awake" | "asleep" | "moving" | "splitting" | "leaderless";
  first_slot: string | null;
  last_slot: string | null;
  replicas: Replica[];
}

export interface Replica {
  node: string;
  role: "Leader" | "Follower" | "Candidate" | "Learner" | null;
  applied_index: number | null;
  lag: number | null;
  leaving: boolean;
}

/** An edge that takes deliveries from the nodes. */
export interface Edge {
  /** New with each start. */
  edge: string;
  /** Nodes that it is connected to. */
  members: number;
  host: string;
  listen: string;
  release: string;
  up_ms: number;
  connections: number;
  minutes: Minute[];
  wake_failures: WakeFailure[];
}

/** The latest failure to wake a device. */
export interface WakeFailure {
  /** The first 64 characters of the id of its scl. */
  device: string;
  at_ms: number;
  why: string;
}

export interface Minute {
  at_ms: number;
  counted_ms: number;
  requests: number;
  refused: number;
  failed: number;
  median_us: number | null;
  p99_us: number | null;
}

export interface Subscriptions {
  subscriptions: Subscription[];
  more: boolean;
  silent_members: number;
}

export interface Subscription {
  subscription: string;
  contact: string;
  waiting: number;
  oldest: string | null;
  failures: number;
  why: string;
}

export interface Stored {
  stored: StoredRequests[];
  more: boolean;
  silent_members: number;
}

export interface StoredRequests {
  scl: string;
  entity: string;
  category: number;
  requests: number;
  octets: number;
  oldest: string;
  due: string;
}

export interface Explanation {
  allowed: boolean;
  refused: string;
  because: string[];
}

export interface Recorded {
  number: number;
  at: string;
  method: string;
  uri: string;
  entity: string;
  source: string;
  status: number;
  millis: number;
  content_type: string;
  body: string;
  answer: string;
}

/** The edge did not do what it was asked. */
export class Refused extends Error {
  constructor(
    readonly status: number,
    why: string,
  ) {
    super(why);
  }
}

/** Whoever has to sign in first hears of it here. */
export const signedOut = new EventTarget();

export async function call(address: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  // No other site can send it: that is how the edge knows that this page asks.
  headers.set("X-Console", "1");
  let response: Response;
  try {
    response = await fetch(address, { ...init, headers, redirect: "error" });
  } catch (error) {
    if (init.signal?.aborted) throw error;
    throw new Refused(0, "the edge is not responding");
  }
  if (response.headers.get("X-Console") === "sign in") {
    signedOut.dispatchEvent(new Event("signed-out"));
    throw new Refused(401, "not signed in");
  }
  return response;
}

/** One of the console's own questions. */
export async function ask<T>(question: string, init?: RequestInit): Promise<T> {
  const response = await call(`api/${question}`, init);
  const text = await response.text();
  if (!response.ok) {
    let why = text;
    try {
      why = JSON.parse(text).error;
    } catch {
      // Somebody between us and the edge answered.
    }
    throw new Refused(response.status, why || response.statusText);
  }
  return (text ? JSON.parse(text) : undefined) as T;
}

export interface Asked {
  method: string;
  /** With sclBase, and the query if there is one. */
  path: string;
  as: string;
  headers?: Record<string, string>;
  body?: string;
}

export interface Answer {
  status: number;
  reason: string;
  headers: [string, string][];
  body: string;
  millis: number;
}

/** More of an answer is not read: nobody could read it here either. */
const ANSWER_MAX = 8 << 20;

/** A request to the SCL in somebody's name, answered as anybody's would be. */
export async function scl(asked: Asked, signal?: AbortSignal): Promise<Answer> {
  const began = performance.now();
  const headers = { Accept: "application/json", ...asked.headers, From: asked.as };
  const response = await call(`scl${asked.path}`, { method: asked.method, headers, body: asked.body, signal });
  const body = await text(response);
  return {
    status: response.status,
    reason: response.statusText || (reasons[response.status] ?? ""),
    headers: [...response.headers].filter(([name]) => !hidden.has(name)),
    body,
    millis: performance.now() - began,
  };
}

/** An event of a live stream. */
export interface Arrival {
  /** Where a new stream goes on. */
  id: string;
  /** A contentInstance as a document; empty if only the id is new. */
  data: string;
}

/** The events of a live stream; those that arrive together come together. */
export async function* arrivals(path: string, as: string, signal: AbortSignal): AsyncGenerator<Arrival[]> {
  const response = await call(`scl${path}`, { headers: { Accept: "text/event-stream", From: as }, signal });
  if (!response.ok || !response.body) throw new Refused(response.status, response.statusText || (reasons[response.status] ?? ""));
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  for (let rest = ""; ; ) {
    const { done, value } = await reader.read();
    if (done) return;
    const parts = (rest + value).split("\n\n");
    rest = parts.pop()!;
    const events = parts.map(part => Object.fromEntries(part.split("\n").map(line => line.split(/: (.*)/))));
    // What else there is says why something is missing, and the next stream says it again.
    yield events.filter(({ id }) => id).map(({ id, data = "" }) => ({ id, data }));
  }
}

async function text(response: Response): Promise<string> {
  const reader = response.body?.getReader();
  if (!reader) return "";
  const [parts, decoder] = [[] as string[], new TextDecoder()];
  for (let size = 0; ; ) {
    const { done, value } = await reader.read();
    if (done) return parts.join("") + decoder.decode();
    size += value.length;
    if (size > ANSWER_MAX) {
      await reader.cancel();
      throw new Refused(response.status, `the response is larger than ${ANSWER_MAX >> 20} MiB; narrow the request`);
    }
    parts.push(decoder.decode(value, { stream: true }));
  }
}

/** Of the console or the connection, not of the SCL. */
const hidden = new Set(
  "cache-control connection content-length content-security-policy date keep-alive referrer-policy transfer-encoding vary x-content-type-options".split(" "),
);

/** HTTP/2 has none. */
const reasons: Record<number, string> = {
  200: "OK",
  201: "Created",
  202: "Accepted",
  204: "No Content",
  304: "Not Modified",
  400: "Bad Request",
  401: "Unauthorized",
  402: "Payment Required",
  403: "Forbidden",
  404: "Not Found",
  405: "Method Not Allowed",
  409: "Conflict",
  503: "Service Unavailable",
};

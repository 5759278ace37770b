/** Queries `<container>/readings`. An incomplete response is always an error. */
import { Refused, call } from "../api";
import { said } from "../asking";

/** A container, and the entity that reads it. */
export interface Source {
  container: string;
  as: string;
}

/** A number with the digits that the server sent, such as `21.50`. */
export interface Digits {
  digits: string;
}

export interface Series {
  /** Empty if the readings have no name. */
  name: string;
  unit: string;
}

/** A reading, or the summary of an interval. */
export interface Row extends Series, Partial<Record<"min" | "max" | "mean" | "sum" | "consumption" | "increase" | "resets" | "count", Digits>> {
  time: number;
  /** Only in a query for many containers. */
  container?: string;
  value?: Digits | string | boolean;
  estimated?: boolean;
}

export interface RowPage {
  rows: Row[];
  /** The query for the next page, if there is one. */
  next?: string;
}

export type Query = URLSearchParams | Record<string, string> | string;

/** Maximum size of a response that the page parses. Downloads have no limit. */
const PARSED_BYTES_MAX = 16 << 20;
/** Number of final bytes that are searched for an error line. */
const TAIL_BYTES = 4096;
const STRING_OR_NUMBER = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

export async function fetchRows(source: Source, query: Query, signal: AbortSignal): Promise<RowPage> {
  const { body, headers } = await fetchComplete(source, query, signal, PARSED_BYTES_MAX);
  const next = /\?([^>]*)>; rel="next"/.exec(headers.get("Link") ?? "")?.[1];
  return { rows: parseRows(await body.text()), next };
}

function parseRows(json: string): Row[] {
  // JSON.parse alone would turn 21.50 into 21.5, and round integers above 2^53.
  const preserved = json.replace(STRING_OR_NUMBER, token => (token.startsWith('"') ? token : `{"digits":"${token}"}`));
  try {
    const rows: (Omit<Partial<Row>, "time"> & { time: string })[] = JSON.parse(preserved);
    return rows.map(row => ({ name: "", unit: "", ...row, time: Date.parse(row.time) }));
  } catch {
    throw incomplete("it is not valid JSON");
  }
}

/** Reads a response to its end. Throws if the connection is aborted or the last line reports an error. */
export async function fetchComplete({ container, as }: Source, query: Query, signal: AbortSignal, bytesMax = Infinity): Promise<{ body: Blob; headers: Headers }> {
  const response = await call(`scl${container}/readings?${new URLSearchParams(query)}`, { headers: { Accept: "application/json", From: as }, signal });
  if (!response.ok || !response.body) throw new Refused(response.status, said({ body: await response.text(), reason: response.statusText }));
  const reader = response.body.getReader();
  const chunks: BlobPart[] = [];
  let size = 0;
  let isAborted = false;
  try {
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      chunks.push(chunk.value);
      size += chunk.value.length;
      if (size > bytesMax) await reader.cancel();
    }
  } catch {
    signal.throwIfAborted();
    isAborted = true;
  }
  if (size > bytesMax) throw incomplete(`it is larger than ${bytesMax >> 20} MiB; choose one series or a shorter range`);
  const body = new Blob(chunks, { type: response.headers.get("Content-Type") ?? "" });
  const cause = /(?:^|\n)\{"error":"(.*)"\}\s*$/.exec(await body.slice(-TAIL_BYTES).text())?.[1];
  if (cause !== undefined || isAborted) throw incomplete(cause ?? "the connection was aborted");
  return { body, headers: response.headers };
}

const incomplete = (cause: string) => new Refused(502, `the response is incomplete: ${cause}`);

/** Returns the number in a field, or `undefined` if the field is absent, text, a boolean or too large. */
export function numberOf(field: Row["value"]): number | undefined {
  const number = typeof field === "object" ? Number(field.digits) : Number.NaN;
  return Number.isFinite(number) ? number : undefined;
}

/** Like `numberOf`, but also for text such as "617.4", which summaries count as a number. */
export const plottedNumberOf = (field: Row["value"]): number | undefined =>
  numberOf(typeof field === "string" && DECIMAL.test(field) ? { digits: field } : field);

const DECIMAL = /^\s*[+-]?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?\s*$/i;

/** Returns a field exactly as it was sent. */
export const textOf = (field: Row["value"]): string => (typeof field === "object" ? field.digits : String(field ?? ""));

export const seriesKey = ({ name, unit }: Series): string => JSON.stringify([name, unit]);

/** The HTTP API of the device registry (docs/fleet-api.md), and the syntax of the search field. */
import { useRef } from "preact/hooks";
import { Refused, scl as send } from "./api";
import type { View } from "./app";
import { said } from "./asking";
import { type Live, useLive } from "./live";

export type DeviceState = "online" | "offline" | "never-seen" | "blocked";

/** A device in a list. A fact that the device has not reported is empty. */
export interface DeviceSummary {
  name: string;
  protocol: string;
  state: DeviceState;
  last_contact: string | null;
  labels: Record<string, string>;
  manufacturer: string;
  model: string;
  firmware: string;
  hardware: string;
  serial: string;
}

export interface DeviceRecord extends DeviceSummary {
  added: string | null;
  credentials: { user: string; has_secret: boolean; has_unused_secret: boolean; has_token: boolean; certificate: string | null };
  desired: DesiredValues[];
  /** Absent for a managed device. */
  reported?: Record<string, string>;
  history: DeviceEvent[];
  /** The events that need attention. */
  problems: DeviceEvent[];
  /** Absent if no campaign concerns the device. */
  campaigns?: { campaign: string; state: string; fault: string; since: string | null }[];
}

/** All occurrences of one event. `source` and `edge` belong to the last one. */
export interface DeviceEvent {
  event: string;
  cause: string;
  remedy: string;
  count: number;
  first: string;
  last: string;
  source: string;
  edge: string;
}

export interface DesiredValues {
  /** Null for the values that were set on this device alone. */
  preset: string | null;
  state: "pending" | "in-sync" | "rejected" | "overridden";
  values: Record<string, string>;
  fault: string;
  since: string | null;
}

export interface DevicePage {
  devices: DeviceSummary[];
  next: string | null;
  incomplete: boolean;
}

export interface DeviceCounts {
  counts: { key: string; value: string; count: number }[];
  incomplete: boolean;
}

export interface AuditPage {
  records: { at: string; actor: string; source: string; action: string; target: string; detail: string; result: string }[];
  next: string | null;
}

/** Sends a GET as the SCL itself, which is the only entity that may read the registry. `address` is below sclBase. */
export async function get<T>(scl: View["scl"], address: string, signal: AbortSignal): Promise<T> {
  const response = await send({ method: "GET", path: `${scl.base}/${address}`, as: scl.base }, signal);
  if (response.status !== 200) throw new Refused(response.status, said(response));
  return JSON.parse(response.body);
}

/** Returns true if the cluster has no registry, as opposed to one that is temporarily unavailable. */
export const isInactive = (error?: Refused) => error?.status === 503 && error.message.includes("device registry");

const MANAGED = ["tr069", "oma-dm", "lwm2m"];
const PROTOCOLS: Record<string, string> = { tr069: "TR-069", "oma-dm": "OMA DM", lwm2m: "LwM2M", mqtt: "MQTT", coap: "CoAP", http: "HTTP" };

export const protocolName = (protocol: string) => PROTOCOLS[protocol] ?? protocol;

export const collectionOf = ({ protocol }: DeviceSummary) => (MANAGED.includes(protocol) ? "scls" : "applications");

/** Returns the path of the resource that represents a device. */
export const pathOf = (device: DeviceSummary, scl: View["scl"]) => `${scl.base}/${collectionOf(device)}/${encodeURIComponent(device.name)}`;

const QUOTED = /"((?:\\.|[^"\\])*)"/g;
const WORD = new RegExp(`(?:${QUOTED.source}|\\S)+`, "g");

/** Splits the text of the search field at spaces outside double quotes. */
export const words = (search: string): string[] => search.match(WORD) ?? [];

/** Converts a word of the search field to a condition. A word without `=` is the prefix of a name. */
export function condition(word: string): string {
  const text = word.replace(QUOTED, (_, inner: string) => inner.replace(/\\(.)/g, "$1"));
  return word.replace(QUOTED, "").includes("=") ? text : `name=${text.replace(/\*$/, "")}*`;
}

/** Converts a condition to a word of the search field. */
export const quoted = (condition: string) =>
  condition.replace(/^(.*?)\s*=(.*)$/s, (_, key: string, value: string) => `${key}=${/[\s"]/.test(value) ? `"${value.replace(/["\\]/g, "\\$&")}"` : value}`);

/** Returns the word that selects exactly this value, or undefined if a selector cannot express the value. */
export const equality = (key: string, value: string) => (/^[=\s]|\*|\s$/.test(value) ? undefined : quoted(`${key}=${value}`));

const SCAN_REFRESH_MS = 5000;
/** Minimum ratio of the delay between two scans to the duration of one. */
const SCAN_DELAY_FACTOR = 30;

/** Like `useLive`, for a query that may read every record. A slow query is repeated less often, to limit the load on the nodes. */
export function useScan<T>(query: (signal: AbortSignal) => Promise<T>, key: string): Omit<Live<T>, "again"> {
  const last = useRef<{ key: string; result: Promise<T>; expires: number } | undefined>(undefined);
  const limited = async (signal: AbortSignal) => {
    const started = performance.now();
    if (last.current?.key === key && started < last.current.expires) return last.current.result;
    const result = query(signal);
    await Promise.allSettled([result]);
    const now = performance.now();
    if (!signal.aborted) last.current = { key, result, expires: now + SCAN_DELAY_FACTOR * (now - started) };
    return result;
  };
  return useLive(limited, SCAN_REFRESH_MS, key);
}

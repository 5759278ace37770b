/** Campaigns: one command executed on many devices (docs/campaigns.md). */
import { type Fault, fault } from "./command";
import type { Attributes, Resource } from "./resource";

/** The searchString that identifies campaigns. */
export const CAMPAIGN = "banyan:campaign";
const NAMESPACE = `{urn:${CAMPAIGN}}`;

export interface Progress {
  devices: number;
  begun: number;
  succeeded: number;
  failed: number;
  /** Devices that did not fetch the command in time. */
  unreached: number;
  /** Members that were deleted, left the group, are not devices, or already ran the target version. */
  skipped: number;
  /** Devices that are executing the command or have yet to fetch it. */
  running: number;
  /** Devices that wait for the command; undefined unless the campaign has a result for each device. */
  pending?: number;
  end: string;
  /** The reason why the campaign is blocked; empty if it is not. */
  why: string;
  failures: { device: string; fault: Fault }[];
}

export const isCampaign = ({ type, attributes }: Resource) =>
  type === "mgmtObj" && !!(attributes.searchStrings as { searchString?: string[] } | undefined)?.searchString?.includes(CAMPAIGN);

/** Returns the values of all elements with this name in a campaign or its progress resource. */
export const elements = (attributes: Attributes, name: string) => [attributes[NAMESPACE + name] ?? []].flat().map(String);
export const element = (attributes: Attributes, name: string) => elements(attributes, name)[0] ?? "";

export function progress(attributes: Attributes): Progress {
  const text = (name: string) => element(attributes, name);
  const count = (name: string) => Number(text(name));
  const [begun, succeeded, failed, unreached] = [count("begun"), count("succeeded"), count("failed"), count("unreached")];
  const skipped = count("skipped") + count("upToDate");
  const waiting = text("again").split(" ").filter(Boolean).length;
  return {
    devices: count("devices"),
    begun,
    succeeded,
    failed,
    unreached,
    skipped,
    running: begun - succeeded - failed - unreached - skipped - waiting,
    pending: text("pending") ? count("pending") : undefined,
    end: text("end"),
    why: text("why"),
    failures: elements(attributes, "failure").map(failure),
  };
}

/** Parses `/m2m/scls/box-7: 9016 no such file`. */
function failure(text: string): Progress["failures"][number] {
  const [device = "", why = ""] = text.split(/: (.*)/s);
  const [, code, said] = /^(\d{4}) ?(.*)/s.exec(why) ?? [];
  if (code) return { device, fault: fault(code, said) };
  const isGone = why.startsWith("NotFound");
  return { device, fault: isGone ? { words: "the device has no such command, or the campaign's creator is not allowed to execute it", code: why } : { words: why, code: "" } };
}

/** The number of devices that may have the command in the current stage, as in node/crates/member/src/devices/campaign/plan.rs. */
export function stageEnd({ devices, succeeded, failed, running }: Progress, stages: string): number {
  const ends = stages.split(/[ ,;]+/).map(share => Math.ceil((devices * Number.parseInt(share, 10)) / 100));
  return Math.min(devices, ...ends.filter(end => end > 0 && end >= succeeded + failed + running));
}

/** The element that pauses or resumes a campaign. */
export const inState = (state: string) => ({ [`${NAMESPACE}state`]: state });

/** The editor's template for a new campaign. */
export const beginning = (base: string) => ({
  mgmtObj: {
    id: "firmware-2",
    moID: "campaign",
    searchStrings: { searchString: [CAMPAIGN] },
    [`${NAMESPACE}group`]: `${base}/groups/gateways`,
    [`${NAMESPACE}command`]: "download",
    [`${NAMESPACE}argument`]: ["url=http://files.example.com/firmware-2.0"],
    [`${NAMESPACE}stages`]: "1 10 100",
  },
});

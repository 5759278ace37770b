/** Commands for managed devices: execInstances, and readable descriptions of TR-069 faults. */
import type { WakeFailure } from "./api";
import { OPERATIONS, isLwM2m } from "./lwm2m";
import type { Attributes } from "./resource";

/** A command that was issued to a device. */
export interface Execution {
  path: string;
  /** Name of the mgmtCmd. */
  name: string;
  cmdType: string;
  status: "INITIATED" | "STARTED" | "CANCELLING" | "FINISHED";
  created: string;
  /** Undefined until the device has received the command. */
  sent?: string;
  modified: string;
  fault?: Fault;
  /** The result of an LwM2M read or observe. */
  values?: ResourceValue[];
  /** The links of an LwM2M discover, or the path of a created instance. */
  output: string;
  /** The reason why `values` is incomplete; empty otherwise. */
  omitted: string;
}

export interface ResourceValue {
  path: string;
  value: string;
  name?: string;
  unit?: string;
}

export interface Fault {
  words: string;
  /** The code and text as the device reported them, for reference. */
  code: string;
}

const faults: Record<string, string> = {
  9000: "the device does not support this command",
  9001: "the device denied the request",
  9002: "the device had an internal error",
  9003: "an argument is invalid or missing",
  9004: "the device is out of memory or storage",
  9010: "the download failed",
  9011: "the upload failed",
  9012: "the file server rejected the user name or password",
  9013: "the device does not support the URL's protocol",
  9014: "the device cannot join the multicast group",
  9015: "the device cannot reach the file server",
  9016: "the device cannot access the file on the file server",
  9017: "the download was interrupted",
  9018: "the file is corrupted or not intended for this device",
  9019: "the file's signature is invalid",
  9020: "the download did not complete within its time window",
  9021: "the transfer can no longer be canceled",
  9022: "the UUID is malformed",
  9023: "the device has no such execution environment",
  9024: "the execution environment is disabled",
  9025: "the software does not match this execution environment",
  9026: "the software is already installed",
  9027: "the device has insufficient resources for the software",
  9028: "the device has no such software",
  9029: "the software's state does not allow this operation",
  9030: "the device does not allow downgrades",
  9031: "the version is missing",
  9032: "this version is already installed",
};

/** Describes a faultCode and its faultString. */
export function fault(code: string, text = ""): Fault {
  // The SCL itself terminated the command, and the text gives the reason.
  if (/^(outcome unknown|cancelled)/.test(text)) return { words: text, code };
  // For a CoAP code or an LwM2M Update Result, the edge has already written a description.
  if (text && /^\d(\.\d\d)?$/.test(code)) return { words: text, code };
  return { words: faults[code] ?? "the device reported a fault", code: [code, text].filter(Boolean).join(" ") };
}

export function execution(path: string, attributes: Attributes, { name, cmdType }: Pick<Execution, "name" | "cmdType">): Execution {
  const items = ((attributes.execResult as Attributes | undefined)?.execResultItem ?? []) as { name: string; value?: unknown }[];
  const result = (name: string) => String(items.find(item => item.name === name)?.value ?? "");
  const code = result("faultCode");
  const values = parseValues(result("values"));
  return {
    path,
    name,
    cmdType,
    status: attributes.execStatus as Execution["status"],
    created: String(attributes.creationTime),
    sent: result("sentTime") || undefined,
    fault: code && code !== "0" ? fault(code, result("faultString")) : undefined,
    modified: String(attributes.lastModifiedTime),
    values,
    omitted: result("omitted"),
    output: values ? "" : result("values") || result("links") || result("path"),
  };
}

/** Returns undefined for any other content, because a custom command may have a result with the same name. */
function parseValues(json: string): ResourceValue[] | undefined {
  try {
    const values: ResourceValue[] = JSON.parse(json);
    return values.every(({ path, value, name = "", unit = "" }) => [path, value, name, unit].every(text => typeof text === "string")) ? values : undefined;
  } catch {
    return undefined;
  }
}

/** LwM2M operations have the cmdType UPLOAD, but transfer no file. */
export const transfers = ({ cmdType, name }: Pick<Execution, "cmdType" | "name">) => /LOAD$/.test(cmdType) && !OPERATIONS.includes(name);

/** Explains why a command is pending. `address` is the device's wake-up address, and `failure` the last failed wake-up. */
export function reason(one: Execution, all: Execution[], address: unknown, failure?: WakeFailure): string {
  if (one.status === "CANCELLING") return "The command will be canceled when the device next connects.";
  if (one.status === "STARTED") return "The device has received the command but has not reported a result yet.";
  const isBefore = (other: Execution) => other.status !== "FINISHED" && other.created < one.created;
  if (transfers(one) && all.some(other => transfers(other) && isBefore(other))) return "Waiting for an earlier transfer to finish.";
  if (isLwM2m(address)) return "Waiting for the device's next message.";
  if (failure) return "The wake-up failed. The device will receive the command when it next connects.";
  return address
    ? "A connection request was sent. If the device is unreachable, it will receive the command when it next connects."
    : "The device cannot be woken. It will receive the command when it next connects.";
}

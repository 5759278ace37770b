/** Commands of managed devices: execInstances, and what TR-069 calls a fault, in plain words. */
import type { WakeFailure } from "./api";
import { isLwM2m } from "./lwm2m";
import type { Attributes } from "./resource";

/** A command that was given to a device. */
export interface Execution {
  path: string;
  /** Name of its mgmtCmd. */
  name: string;
  cmdType: string;
  status: "INITIATED" | "STARTED" | "CANCELLING" | "FINISHED";
  created: string;
  /** Undefined until the device has got it. */
  sent?: string;
  fault?: Fault;
}

export interface Fault {
  words: string;
  /** As the device said it, for whoever looks it up. */
  code: string;
}

const faults: Record<string, string> = {
  9000: "the device does not know this command",
  9001: "the device refuses",
  9002: "the device has an internal error",
  9003: "an argument is wrong or missing",
  9004: "the device has no memory or space for it",
  9010: "the download failed",
  9011: "the upload failed",
  9012: "the file server refuses the user name or password",
  9013: "the device does not support the protocol of the URL",
  9014: "the device cannot join the multicast group",
  9015: "the device cannot reach the file server",
  9016: "the file server does not give the device this file",
  9017: "the download broke off",
  9018: "the file is damaged or not for this device",
  9019: "the file's signature is wrong",
  9020: "the download did not fit into its time window",
  9021: "the transfer can no longer be cancelled",
  9022: "the UUID is malformed",
  9023: "the device has no such execution environment",
  9024: "the execution environment is disabled",
  9025: "the software is not for this execution environment",
  9026: "the software is installed already",
  9027: "the device has no resources left for the software",
  9028: "the device has no such software",
  9029: "the software is in a state that does not allow it",
  9030: "the device does not go back to an older version",
  9031: "the version is missing",
  9032: "this version is installed already",
};

/** The meaning of a faultCode and its faultString. */
export function fault(code: string, text = ""): Fault {
  // The SCL itself has ended the command, and says why.
  if (/^(outcome unknown|cancelled)/.test(text)) return { words: text, code };
  // So has the edge for a code of CoAP, or the Update Result of LwM2M.
  if (text && /^\d(\.\d\d)?$/.test(code)) return { words: text, code };
  return { words: faults[code] ?? "the device reports a fault", code: [code, text].filter(Boolean).join(" ") };
}

export function execution(path: string, attributes: Attributes, { name, cmdType }: Pick<Execution, "name" | "cmdType">): Execution {
  const items = ((attributes.execResult as Attributes | undefined)?.execResultItem ?? []) as { name: string; value?: unknown }[];
  const result = (name: string) => String(items.find(item => item.name === name)?.value ?? "");
  const code = result("faultCode");
  return {
    path,
    name,
    cmdType,
    status: attributes.execStatus as Execution["status"],
    created: String(attributes.creationTime),
    sent: result("sentTime") || undefined,
    fault: code && code !== "0" ? fault(code, result("faultString")) : undefined,
  };
}

export const transfers = ({ cmdType }: Pick<Execution, "cmdType">) => /LOAD$/.test(cmdType);

/** Why a command has not ended yet. `address`: where its device can be woken. `failure`: why that failed. */
export function reason(one: Execution, all: Execution[], address: unknown, failure?: WakeFailure): string {
  if (one.status === "CANCELLING") return "It is withdrawn when the device next reports.";
  if (one.status === "STARTED") return "The device has it and has not reported the end yet.";
  const isBefore = (other: Execution) => other.status !== "FINISHED" && other.created < one.created;
  if (transfers(one) && all.some(other => transfers(other) && isBefore(other))) return "An earlier transfer has to end first.";
  if (isLwM2m(address)) return "It waits for the next message of the device.";
  if (failure) return "The device could not be woken: it gets the command when it next reports by itself.";
  return address
    ? "The device was asked to report. If it cannot be reached, it gets the command when it next reports by itself."
    : "The device cannot be woken: it gets the command when it next reports by itself.";
}

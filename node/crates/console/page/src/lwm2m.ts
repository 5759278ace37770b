/** The `registration` management object of an LwM2M device (docs/lwm2m.md). */
import type { Resource } from "./resource";

const NAMESPACE = "urn:banyan:lwm2m";

/** The names of the mgmtCmds that operate on a device's resources. */
export const OPERATIONS = ["read", "discover", "observe", "cancel", "attributes", "write", "execute", "create", "delete"];

export interface Registration {
  endpoint: string;
  version: string;
  lifetimeSeconds: number;
  /** True if the device sleeps between its messages. */
  isQueued: boolean;
  objects: string;
  address: string;
  lastContact: string;
}

/** True for the remTriggerAddr of an LwM2M device. The address outlives the registration. */
export const isLwM2m = (address: unknown) => String(address).startsWith("lwm2m:");

export function registration(objects: Resource[]): Registration | undefined {
  const attributes = objects.find(({ attributes }) => attributes.moID === NAMESPACE)?.attributes;
  const text = (name: string) => String(attributes?.[`{${NAMESPACE}}${name}`] ?? "");
  return (
    attributes && {
      endpoint: text("endpoint"),
      version: text("version"),
      lifetimeSeconds: Number(text("lifetime")),
      isQueued: text("queueMode") === "true",
      objects: text("objects"),
      address: text("address"),
      lastContact: text("lastContact"),
    }
  );
}

/** What the representations of the SCL say, as far as the page looks into them. */
import type { Asked, Session } from "./api";

export type Attributes = Record<string, unknown>;

export interface Resource {
  type: string;
  attributes: Attributes;
}

export interface Child {
  name: string;
  path: string;
  /** The collection that it is a member of; empty for a collection. */
  of: string;
}

type Scl = NonNullable<Session["scl"]>;

/** A representation is an object with one member, named after its type. */
export function parse(json: string): Resource {
  const [[type, attributes] = ["", {}]] = Object.entries(JSON.parse(json) as Record<string, Attributes>);
  return { type, attributes };
}

/** The path of a URI of this SCL, which goes by every authority if it names none; `undefined`: it is somebody else's. */
export function local(uri: unknown, scl: Scl): string | undefined {
  if (typeof uri !== "string") return undefined;
  const [, authority, path] = /^https?:\/\/([^/]+)(\/.*)$/.exec(uri) ?? [];
  const ours = authority === undefined ? uri : !scl.authorities.length || scl.authorities.includes(authority) ? path! : "";
  return ours === scl.base || ours.startsWith(`${scl.base}/`) ? ours : undefined;
}

const last = (path: string) => path.slice(path.lastIndexOf("/") + 1);
const list = (value: unknown): unknown[] => (Array.isArray(value) ? value : []);

/** What stands below a resource: its own collections first, then its members. */
export function children({ attributes }: Resource, scl: Scl): Child[] {
  const own: Child[] = [];
  const members: Child[] = [];
  for (const [name, value] of Object.entries(attributes)) {
    if (name.endsWith("Reference")) {
      const path = local(value, scl);
      if (path) own.push({ name: last(path), path, of: "" });
    } else if (name.endsWith("Collection")) {
      const of = name.slice(0, -"Collection".length);
      for (const entry of list((value as Attributes).namedReference) as { id: string; $t: string }[]) {
        const path = local(entry.$t, scl);
        if (path) members.push({ name: entry.id, path, of });
      }
    }
  }
  return [...own, ...members];
}

export interface Instance {
  id: string;
  at: number;
  size: number;
  type: string;
  /** `undefined`: octets that are no text. */
  text: string | undefined;
}

export function instance(attributes: Attributes): Instance {
  const content = (attributes.content ?? {}) as { contentType?: string; textContent?: string; binaryContent?: string };
  return {
    id: String(attributes.id ?? ""),
    at: Date.parse(String(attributes.creationTime)),
    size: Number(attributes.contentSize ?? 0),
    type: content.contentType ?? "",
    text: content.textContent ?? (content.binaryContent === undefined ? "" : decoded(content.binaryContent)),
  };
}

function decoded(base64: string): string | undefined {
  const octets = Uint8Array.from(atob(base64), character => character.charCodeAt(0));
  try {
    return new TextDecoder("utf-8", { fatal: true }).decode(octets);
  } catch {
    return undefined;
  }
}

/** What a collection's members begin as in the editor; by the last segment of its path. */
export const beginnings: Record<string, unknown> = {
  accessRights: {
    accessRight: {
      id: "readers",
      permissions: {
        permission: [
          { id: "all", permissionFlags: { flag: ["READ"] }, permissionHolders: { all: {} } },
        ],
      },
      selfPermissions: { permission: [] },
    },
  },
  applications: { application: { appId: "meter" } },
  containers: { container: { id: "DATA", maxNrOfInstances: 1000 } },
  contentInstances: { contentInstance: { content: { contentType: "text/plain", textContent: "21.5" } } },
  groups: { group: { id: "all", memberType: "MIXED", members: { reference: [] } } },
  scls: { scl: { sclId: "gateway", link: "http://gateway.example.com/m2m", mgmtProtocolType: "OMA_DM", sclType: "GSCL" } },
  subcontainers: { container: { id: "DATA", maxNrOfInstances: 1000 } },
  subscriptions: { subscription: { contact: "http://127.0.0.1:9000/notify" } },
};

/** What can be said when a resource is made and not changed later (attributes.csv of the model has it for each type). */
const fixed = new Set(
  `id href creationTime lastModifiedTime appId referencePoint sclId serverCapability link sclType publicDomain locationContainerType
  memberType currentNrOfMembers memberTypeValidated filterCriteria subscriptionType contact aggregateURI timeoutReason noRepresentation
  subscriberId moID originalMO execEnable`.split(/\s+/),
);
const fixedOfScl = new Set(["aPocHandling", "onlineStatus"]);

/** A representation without what the SCL writes or has for good, to be changed and sent back. */
export function writable({ type, attributes }: Resource): unknown {
  const stays = (name: string) => /(Reference|Collection)$/.test(name) || fixed.has(name) || (type === "scl" && fixedOfScl.has(name));
  return { [type]: Object.fromEntries(Object.entries(attributes).filter(([name]) => !stays(name))) };
}

const quoted = (text: string) => (/^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", `'\\''`)}'`);

/** The request as anybody could send it from a shell. */
export function curl({ method, path, as, headers = {}, body }: Asked, scl: Scl): string {
  const words = [`curl -i${method === "GET" ? "" : ` -X ${method}`}`, quoted(scl.uri + path)];
  // Whoever is not believed has to prove it.
  words.push(scl.open ? `-H ${quoted(`From: ${as}`)}` : `-H "Authorization: Bearer $TOKEN"`);
  for (const [name, value] of Object.entries(headers)) words.push(`-H ${quoted(`${name}: ${value}`)}`);
  if (body) words.push(`--data-binary ${quoted(body)}`);
  return words.join(" \\\n  ");
}

/** Prepares the accessRight change that would allow a denied request, for the user to review and send. */
import { useState } from "preact/hooks";
import { type Refused, type Session, scl as send } from "./api";
import { said } from "./asking";
import { Trouble, decoded } from "./parts";
import { type Attributes, type Resource, local, parse, writable } from "./resource";
import { go, to } from "./route";

type Scl = NonNullable<Session["scl"]>;

interface Permission {
  id: string;
  permissionFlags: { flag: string[] };
  permissionHolders: { holderRefs: { holderRef: string[] } };
}

const ALL = ["READ", "WRITE", "CREATE", "DELETE", "DISCOVER"];

const permission = (id: string, flag: string[], holderRef: string[]): Permission => ({
  id,
  permissionFlags: { flag },
  permissionHolders: { holderRefs: { holderRef } },
});

const last = (path: string) => path.slice(path.lastIndexOf("/") + 1);

/** Collections whose members have an accessRightID. */
const governed = new Set(["scls", "applications", "containers", "subcontainers", "groups"]);

/** Returns the resource whose accessRightID governs `target`, or `undefined` if there is none that can be changed. */
export function owner(target: string, scl: Scl): string | undefined {
  const ours = local(target, scl);
  const names = ours?.slice(scl.base.length).split("/").slice(1) ?? [];
  let depth = 0;
  while (governed.has(names[depth] ?? "") && names[depth + 1]) depth += 2;
  return depth ? [scl.base, ...names.slice(0, depth)].join("/") : undefined;
}

/** Parses the deciding accessRight from an explanation. The patterns match sentences in model/src/decide/access/explain.rs. */
export function decision(because: string[]) {
  const found = (pattern: RegExp) => because.map(line => pattern.exec(line)?.[1]).find(Boolean);
  const flag = found(/no permission gives it (\w+)/) ?? found(/the flag (\w+) is needed/);
  const right = found(/^the accessRight (\S+?),? (?:the accessRightID|applies|holds)/);
  const owners = found(/^there is no accessRightID: the default access right (?:allows|lets in) (.*)$/);
  return { flag, right, owners: owners?.split(", ").filter(name => name.startsWith("/")) };
}

export function Remedy({ from, target, because, scl }: { from: string; target: string; because: string[]; scl: Scl }) {
  const [error, setError] = useState<Refused>();
  const { flag, right, owners } = decision(because);
  const governs = local(right, scl);
  const place = owner(target, scl);
  if (!flag) return null;

  const allowed = permission(`allow-${last(from)}`, [flag], [from]);
  const change = async (path: string, changed: (resource: Resource) => Attributes) => {
    try {
      const answer = await send({ method: "GET", path, as: scl.base });
      if (answer.status !== 200) return setError({ status: answer.status, message: said(answer) } as Refused);
      const resource = parse(answer.body);
      const [[type, attributes] = ["", {}]] = Object.entries(writable(resource) as Record<string, Attributes>);
      const body = JSON.stringify({ [type]: { ...attributes, ...changed(resource) } }, null, 2);
      go(to("request", path, { method: "PUT", from: scl.base, body }));
    } catch (error) {
      setError(error as Refused);
    }
  };
  const add = ({ attributes }: Resource) => {
    const { permission: known = [] } = (attributes.permissions ?? {}) as { permission?: Permission[] };
    return { permissions: { permission: [...known.filter(({ id }) => id !== allowed.id), allowed] } };
  };
  if (governs) {
    return (
      <p class="remedy">
        <button type="button" onClick={() => change(governs, add)}>
          Add a permission to accessRight {decoded(last(governs))}
        </button>
        <Trouble error={error} />
      </p>
    );
  }
  if (!owners || !place) return null;
  // A new accessRight replaces the default one, so it must grant access to the same owners.
  const [id, rights] = [`for-${last(place)}`, `${applicationOf(place, scl)}/accessRights`];
  const owning = owners.length ? [permission("owner", ALL, owners)] : [];
  const accessRight = { id, permissions: { permission: [...owning, allowed] }, selfPermissions: { permission: owning } };
  const body = JSON.stringify({ accessRight }, null, 2);
  return (
    <p class="remedy">
      <a class="button" href={to("request", rights, { method: "POST", from: scl.base, body })}>
        1. Create an accessRight that allows this
      </a>
      <button type="button" onClick={() => change(place, () => ({ accessRightID: `${rights}/${id}` }))}>
        2. Assign it to {decoded(last(place))}
      </button>
      <Trouble error={error} />
    </p>
  );
}

/** Returns the application or scl that a resource belongs to, or otherwise the sclBase. */
function applicationOf(path: string, scl: Scl): string {
  const [collection, name] = path.slice(scl.base.length).split("/").slice(1);
  return collection === "applications" || collection === "scls" ? `${scl.base}/${collection}/${name}` : scl.base;
}

/** The resource tree: what stands below on the left, the resource itself beside it. */
import { useState } from "preact/hooks";
import type { View } from "../app";
import { Refused, ask, scl as send } from "../api";
import { As, Because, find, isRefusal, said, useAs } from "../asking";
import { Branches } from "../branches";
import { isCampaign } from "../campaign";
import { useLive } from "../live";
import { Copy, Path, Trouble, When, bytes, count, decoded, many, pretty } from "../parts";
import { ContainerContents } from "../readings/view";
import { type Attributes, type Child, type Resource, beginnings, children, local, parse } from "../resource";
import { go, to } from "../route";

type Scl = View["scl"];

const EVERY = 5000;
/** Members that are shown before somebody filters. */
const SHOWN = 200;

const forms = { "": "Attributes", json: "JSON", xml: "XML" };

export function Tree({ scl, session, route }: View) {
  const path = route.path || scl.base;
  const as = useAs(scl);
  return (
    <div class="split">
      <aside>
        <Branches root={scl.base} at={path} as={as} scl={scl} />
      </aside>
      <article>
        <Crumbs path={path} scl={scl} />
        <As scl={scl} />
        <Shown key={`${path} ${as}`} path={path} as={as} scl={scl} readOnly={session.read_only} form={route.query.get("form") ?? ""} />
      </article>
    </div>
  );
}

/** The way to a resource; each part leads there. */
function Crumbs({ path, scl }: { path: string; scl: Scl }) {
  const below = path.slice(scl.base.length).split("/").slice(1);
  const ways = below.map((_, index) => `${scl.base}/${below.slice(0, index + 1).join("/")}`);
  return (
    <h1 class="crumbs">
      {[scl.base, ...ways].map((way, index) => (
        <span key={way}>
          <a href={to("tree", way)} aria-current={way === path ? "page" : undefined}>
            {decoded(index ? below[index - 1]! : scl.base)}
          </a>
        </span>
      ))}
      <Copy text={path} />
    </h1>
  );
}

interface Found {
  resource: Resource;
  json: string;
}

function Shown({ path, as, scl, readOnly, form }: { path: string; as: string; scl: Scl; readOnly: boolean; form: string }) {
  // Everything that a container ever got would come with its collection.
  const isInstances = path.endsWith("/contentInstances");
  const query = isInstances ? "?createdAfter=2999-01-01T00:00:00Z" : "";
  const { data, error } = useLive<Found>(
    async signal => {
      const answer = await send({ method: "GET", path: path + query, as }, signal);
      if (answer.status !== 200) throw new Refused(answer.status, said(answer));
      return { resource: parse(answer.body), json: answer.body };
    },
    EVERY,
    `${path} ${as}`,
  );
  if (!data) {
    return error && isRefusal(error.status) ? (
      <Because scl={scl} from={as} method="RETRIEVE" target={path} said={`${error.status} ${error.message}`} />
    ) : (
      <Trouble error={error} />
    );
  }
  const { resource } = data;
  const instancesAt = isInstances ? path : local(resource.attributes.contentInstancesReference, scl);
  const collection = path.slice(path.lastIndexOf("/") + 1);
  const isBase = path === scl.base;
  const editable = !readOnly && !isBase && !beginnings[collection] && collection !== "discovery";
  return (
    <>
      <div class="bar">
        <span class="type">{resource.type}</span>
        <ResourceId path={path} />
        <span class="tabs" role="group" aria-label="Format">
          {Object.entries(forms).map(([key, name]) => (
            <a key={key} href={to("tree", path, { form: key })} aria-current={form === key ? "true" : undefined}>
              {name}
            </a>
          ))}
        </span>
        <span class="actions">
          {["scl", "attachedDevice"].includes(resource.type) && <DeviceLink path={path} as={as} />}
          {isCampaign(resource) && <a href={to("devices", path)}>Campaign</a>}
          {!readOnly && beginnings[collection] !== undefined && <a href={to("request", path, { method: "POST" })}>New resource</a>}
          {editable && <a href={to("request", path, { method: "PUT" })}>Edit</a>}
          {editable && <a href={to("request", path, { method: "DELETE" })}>Delete</a>}
          {/\/subscriptions(\/|$)/.test(path) && <a href={to("subscriptions", path)}>Delivery</a>}
          <a href={to("why", path, { from: as, method: "RETRIEVE" })}>Check access</a>
        </span>
      </div>
      <Trouble error={error} stale />
      {form === "json" && <pre tabIndex={0}>{pretty(data.json, "json")}</pre>}
      {form === "xml" && <Xml path={path + query} as={as} />}
      {form === "" && instancesAt && <ContainerContents container={instancesAt.slice(0, instancesAt.lastIndexOf("/"))} as={as} />}
      {form === "" && <Listed resource={resource} path={path} scl={scl} hidden={isInstances} />}
    </>
  );
}

/** The id by which applications of oneM2M know a resource, if they see it. */
function ResourceId({ path }: { path: string }) {
  const { data } = useLive(signal => ask<{ ri: string | null }>(`onem2m?${new URLSearchParams({ path })}`, { signal }), 0, path);
  return data?.ri ? (
    <span class="long">
      oneM2M: <code>{data.ri}</code>
    </span>
  ) : null;
}

/** Leads to the view of a managed device, if this is one. */
function DeviceLink({ path, as }: { path: string; as: string }) {
  const { data } = useLive(signal => find(`${path}/mgmtObjs/deviceInfo`, as, signal), 0, `${path} ${as}`);
  return data ? <a href={to("devices", path)}>Device</a> : null;
}

function Xml({ path, as }: { path: string; as: string }) {
  const { data, error } = useLive(signal => send({ method: "GET", path, as, headers: { Accept: "application/xml" } }, signal), EVERY, `${path} ${as}`);
  return data ? <pre tabIndex={0}>{pretty(data.body, "xml")}</pre> : <Trouble error={error} />;
}

function Listed({ resource, path, scl, hidden }: { resource: Resource; path: string; scl: Scl; hidden: boolean }) {
  const below = children(resource, scl);
  const own = below.filter(child => !child.of);
  const members = below.filter(child => child.of);
  const isCollection = Object.keys(resource.attributes).some(name => name.endsWith("Collection")) && !hidden;
  // Of instances the counters would be those of a filter that lets none through.
  const attributes = Object.entries(resource.attributes).filter(([name]) => !/(Reference|Collection)$/.test(name) && !(hidden && /^current/.test(name)));
  return (
    <>
      {isCollection && <Members members={members} path={path} />}
      {!!own.length && (
        <p class="below">
          {own.map(child => (
            <a key={child.path} href={to("tree", child.path)}>
              {child.name}
            </a>
          ))}
        </p>
      )}
      {!!attributes.length && (
        <dl class="attributes">
          {attributes.map(([name, value]) => (
            <div key={name}>
              <dt>{name}</dt>
              <dd>
                <Value value={value} scl={scl} />
                {/byte|size/i.test(name) && typeof value === "number" && value >= 1024 && <small> {bytes(value)}</small>}
              </dd>
            </div>
          ))}
        </dl>
      )}
    </>
  );
}

/** The members of a collection, each with a link to its page in this view. */
export function Members({ members, path, view = "tree" }: { members: Child[]; path: string; view?: string }) {
  const [filter, setFilter] = useState("");
  const found = members.filter(({ name }) => name.toLowerCase().includes(filter.toLowerCase()));
  const open = (event: KeyboardEvent) => event.key === "Enter" && found[0] && go(to(view, found[0].path));
  return (
    <section aria-label="Members">
      {members.length > 8 && (
        <input type="search" placeholder={`Filter ${count(members.length)} resources`} aria-label="Filter" value={filter} onInput={event => setFilter(event.currentTarget.value)} onKeyDown={open} />
      )}
      {!members.length && (
        <p class="none">
          This collection is empty. {beginnings[path.slice(path.lastIndexOf("/") + 1)] !== undefined && <a href={to("request", path, { method: "POST" })}>Create a resource</a>}
        </p>
      )}
      <ul class="members">
        {found.slice(0, SHOWN).map(child => (
          <li key={child.path}>
            <a href={to(view, child.path)}>{child.name}</a>
            {/Annc$|^location/.test(child.of) && <small>{child.of}</small>}
          </li>
        ))}
      </ul>
      {found.length > SHOWN && <p class="none">{many(found.length - SHOWN, "more resource")}. Use the filter to narrow the list.</p>}
    </section>
  );
}

/** A value as it is written: links lead on, times tell how long ago. */
function Value({ value, scl }: { value: unknown; scl: Scl }) {
  if (Array.isArray(value)) {
    if (!value.length) return <small>none</small>;
    return (
      <ul>
        {value.map((one, index) => (
          <li key={index}>
            <Value value={one} scl={scl} />
          </li>
        ))}
      </ul>
    );
  }
  if (value && typeof value === "object") {
    const entries = Object.entries(value as Attributes);
    // A list stands in an element of its own.
    if (entries.length === 1 && Array.isArray(entries[0]![1])) return <Value value={entries[0]![1]} scl={scl} />;
    return (
      <dl>
        {entries.map(([name, one]) => (
          <div key={name}>
            <dt>{name}</dt>
            <dd>
              <Value value={one} scl={scl} />
            </dd>
          </div>
        ))}
      </dl>
    );
  }
  const text = String(value);
  if (/^\d{4}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)$/.test(text)) {
    return (
      <>
        {text} <small><When at={text} /></small>
      </>
    );
  }
  return local(text, scl) ? <Path path={text} scl={scl} /> : <>{text}</>;
}


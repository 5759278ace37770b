/** The view of one device: its record in the registry and, if it is a managed device, its description and its commands. */
import { useRef } from "preact/hooks";
import type { Edge, WakeFailure } from "../api";
import type { View } from "../app";
import { As, Because, find, isRefusal, read, useAs, useChange } from "../asking";
import { type Execution, execution, reason, transfers } from "../command";
import { useLive } from "../live";
import { type Registration, isLwM2m, registration } from "../lwm2m";
import { Table, Trouble, When, decoded, many, span } from "../parts";
import type { DeviceRecord } from "../registry";
import { type Resource, children } from "../resource";
import { to } from "../route";
import { useEdges } from "../traffic";
import { CampaignStates } from "./device-campaigns";
import { Connections } from "./device-connections";
import { History, Problems } from "./device-history";
import { BlockButton, Changes, DesiredState, RecordRows, Rows, Values, facts, useRecord } from "./device-record";
import { DeviceResources } from "./device-resources";

/** Maximum number of executions listed, newest first. */
const LISTED = 20;
/** A result with more values is collapsed. */
const EXPANDED_MAX = 5;

interface Found {
  owner: Resource;
  objects: (Resource & { path: string })[];
  executions: Execution[];
}

export function Device({ scl, session, route: { path } }: View) {
  const as = useAs(scl);
  const { data: found, error, again } = useDevice(path, as, scl);
  const { data: record, error: recordError, again: readRecord } = useRecord(path, as, scl);
  const { data: edges } = useEdges();
  // A device has no application until its first message, and that is when its history matters most.
  const isRecordOnly = error?.status === 404 && !!record && path.startsWith(`${scl.base}/applications/`);
  const data = isRecordOnly ? undefined : found;
  if (!data && !isRecordOnly) {
    return error && isRefusal(error.status) ? (
      <Because scl={scl} from={as} method="RETRIEVE" target={path} said={`${error.status} ${error.message}`} />
    ) : (
      <Trouble error={error} />
    );
  }
  const name = record?.name ?? decoded(path.slice(path.lastIndexOf("/") + 1));
  const failure = latestFailure(name, edges ?? []);
  const isApplication = !data || data.owner.type === "application";
  const registered = registration(data?.objects ?? [])?.objects.match(/\S+/g);
  return (
    <>
      <div class="bar">
        <h1 class="long">{name}</h1>
        {record && !session.read_only && <BlockButton of={record} scl={scl} done={readRecord} />}
        <span class="actions">
          {data && <a href={to("tree", path)}>Resource</a>}
          {!isApplication && <a href={to("tree", `${path}/mgmtObjs`)}>Management objects</a>}
          {data && (isApplication || isLwM2m(data.owner.attributes.remTriggerAddr)) && <a href={to("tree", `${path}/containers`)}>Values</a>}
          <a href={to("devices")}>All devices</a>
        </span>
      </div>
      <As scl={scl} />
      <Trouble error={isRecordOnly ? recordError : (error ?? recordError)} stale />
      {as !== scl.base && <p class="notice">State, labels, desired state and history are hidden, because only {scl.base} may read the device registry.</p>}
      {record && <Problems of={record} />}
      {isApplication ? (
        <>
          {record === null && as === scl.base && <p class="notice">This application has no record in the device registry.</p>}
          {record && (
            <dl class="attributes">
              <RecordRows of={record} />
              <Rows of={facts(record)} />
            </dl>
          )}
          {data ? <Values of={record} path={path} as={as} scl={scl} /> : <p class="none">The device has not sent a message yet.</p>}
        </>
      ) : (
        <>
          <Description of={data} record={record} as={as} failure={failure} />
          {registered && <DeviceResources registered={registered} objects={data.objects} executions={data.executions} as={as} readOnly={session.read_only} done={again} />}
          <h2>Commands</h2>
          <Commands of={data} failure={failure} name={name} as={as} readOnly={session.read_only} done={again} />
        </>
      )}
      {record && (
        <>
          {record.protocol === "mqtt" && <Connections of={record} scl={scl} />}
          <DesiredState of={record} />
          <CampaignStates of={record} base={scl.base} />
          <History of={record} />
          <Changes of={record} scl={scl} />
        </>
      )}
    </>
  );
}

/** Searches all edges, because each knows only its own wake-up attempts. */
function latestFailure(name: string, edges: Edge[]): WakeFailure | undefined {
  const id = [...name].slice(0, 64).join("");
  const failures = edges.flatMap(({ wake_failures }) => wake_failures).filter(({ device }) => device === id);
  return failures.sort((one, other) => other.at_ms - one.at_ms)[0];
}

function Description({ of: { owner, objects }, record, as, failure }: { of: Found; record?: DeviceRecord | null; as: string; failure?: WakeFailure }) {
  const info = objects.find(({ type }) => type === "etsiDeviceInfo")?.attributes;
  const changed = objects.map(({ attributes }) => String(attributes.lastModifiedTime)).sort().at(-1);
  const address = owner.attributes.remTriggerAddr;
  const registered = registration(objects);
  const text = (value: unknown) => String(value ?? "");
  const described = info && {
    Manufacturer: text(info.manufacturer),
    Model: [info.model, info.deviceType].filter(Boolean).join(", "),
    "Serial number": text(info.deviceLabel),
    Firmware: text(info.firmwareVersion ?? info.softwareVersion),
    Hardware: text(info.hardwareVersion),
  };
  return (
    <>
      {!info && <p class="notice">This is not a managed device, or it has not connected yet: there is no mgmtObjs/deviceInfo that {as} can read.</p>}
      <dl class="attributes">
        {record && <RecordRows of={record} />}
        <Rows of={described ?? (record ? facts(record) : {})} />
        {changed && !registered && (
          <div>
            <dt>Last change</dt>
            <dd>
              <When at={changed} /> <small>Reports without changes are not stored.</small>
            </dd>
          </div>
        )}
        {registered || isLwM2m(address) || record?.protocol === "lwm2m" ? (
          <Registered of={registered} />
        ) : (
          <div>
            <dt>Wake-up address</dt>
            <dd>
              {address ? <code>{String(address)}</code> : "none"}{" "}
              <small>{address ? "The edge sends a connection request when a command is pending." : "Commands are delivered when the device next connects."}</small>
            </dd>
          </div>
        )}
        {failure && (
          <div>
            <dt>Wake-up failed</dt>
            <dd>
              {failure.why} <When at={failure.at_ms} />
            </dd>
          </div>
        )}
      </dl>
    </>
  );
}

function Registered({ of }: { of?: Registration }) {
  const rows: [string, preact.ComponentChildren][] = of
    ? [
        ["LwM2M", `${of.version}, registered as ${of.endpoint}`],
        [
          "Last update",
          <>
            <When at={of.lastContact} /> from <code>{of.address}</code> <small>The latest registration or update.</small>
          </>,
        ],
        ["Lifetime", of.lifetimeSeconds ? span(1000 * of.lifetimeSeconds) : "unlimited"],
        ["Commands", of.isQueued ? "queued until the device's next message (queue mode)" : "sent immediately"],
        ["Objects", <code>{of.objects}</code>],
      ]
    : [["LwM2M", "not registered: the device has not registered yet, has deregistered, or its registration has expired"]];
  return (
    <>
      {rows.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </>
  );
}

interface Given {
  of: Found;
  failure?: WakeFailure;
  name: string;
  as: string;
  readOnly: boolean;
  done: () => void;
}

function Commands({ of, failure, name, as, readOnly, done }: Given) {
  const { owner, objects, executions } = of;
  const { busy, error, change } = useChange(as, done);
  const command = (cmdType: string) => objects.find(({ type, attributes }) => type === "mgmtCmd" && attributes.cmdType === cmdType)?.path;
  const [reboot, download] = [command("REBOOT"), command("DOWNLOAD")];
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const value = String(new FormData(event.currentTarget as HTMLFormElement).get("url"));
    const body = JSON.stringify({ execReqArgs: { execReqArg: [{ name: "url", value }] } });
    change({ method: "POST", path: `${download}/execEnable`, headers: { "Content-Type": "application/json" }, body });
  };
  const restart = () => confirm(`Restart ${name}?`) && change({ method: "POST", path: `${reboot}/execEnable` });
  const canWithdraw = (one: Execution) => !readOnly && (one.status === "INITIATED" || (one.status === "STARTED" && transfers(one)));
  const withdraw = (one: Execution) => (
    <button type="button" class="quiet" disabled={busy} onClick={() => change({ method: "POST", path: `${one.path}/execDisable` })}>
      Cancel
    </button>
  );
  return (
    <>
      {!readOnly && (download || reboot) && (
        <form class="fields" onSubmit={submit}>
          {download && (
            <>
              <label>
                Firmware URL
                <input name="url" type="url" required maxLength={256} placeholder="http://files.example.com/firmware-2.0" spellcheck={false} />
              </label>
              <button type="submit" disabled={busy}>
                Download
              </button>
            </>
          )}
          {reboot && (
            <button type="button" class="danger" disabled={busy} onClick={restart}>
              Restart
            </button>
          )}
        </form>
      )}
      <Trouble error={error} />
      <Table
        label="Commands"
        id={({ path }) => path}
        rows={executions.slice(0, LISTED)}
        none="No commands yet."
        mark={({ fault }) => (fault ? "bad" : undefined)}
        columns={[
          { name: "Command", of: one => <a href={to("tree", one.path)}>{one.name}</a> },
          { name: "Status", of: status },
          { name: "Created", of: ({ created }) => <When at={created} /> },
          { name: "Sent", of: ({ sent }) => (sent ? <When at={sent} /> : "–") },
          { name: "Result", of: one => result(one, executions, owner.attributes.remTriggerAddr, failure), long: true },
          { name: "", of: one => canWithdraw(one) && withdraw(one) },
        ]}
      />
      {executions.length > LISTED && <p class="none">and {many(executions.length - LISTED, "older command")}</p>}
    </>
  );
}

/** Reads a device with its management objects, and commands, newest first. */
function useDevice(path: string, as: string, scl: View["scl"]) {
  // Finished commands are cached: they never change, and a device may have many.
  const ended = useRef(new Map<string, Execution>());
  return useLive<Found>(
    async signal => {
      const get = (path: string) => find(path, as, signal);
      const below = async (path: string) => {
        const collection = await get(path);
        return collection ? children(collection, scl).filter(({ of }) => of) : [];
      };
      const [owner, members] = await Promise.all([read(path, as, signal), below(`${path}/mgmtObjs`)]);
      const found = await Promise.all(members.map(async ({ path }) => ({ path, resource: await get(path) })));
      const objects = found.flatMap(({ path, resource }) => (resource ? [{ path, ...resource }] : []));
      const executed = objects.map(async ({ path, type, attributes }) => {
        if (type !== "mgmtCmd") return [];
        const command = { name: decoded(path.slice(path.lastIndexOf("/") + 1)), cmdType: String(attributes.cmdType) };
        const one = async ({ path }: { path: string }) => {
          const known = ended.current.get(path) ?? (await get(path).then(found => found && execution(path, found.attributes, command)));
          if (known?.status === "FINISHED") ended.current.set(path, known);
          return known ? [known] : [];
        };
        return (await Promise.all((await below(`${path}/execInstances`)).map(one))).flat();
      });
      const executions = (await Promise.all(executed)).flat().sort((one, other) => other.created.localeCompare(one.created));
      return { owner, objects, executions };
    },
    4000,
    `${path} ${as}`,
  );
}

const signs = { INITIATED: ["asleep", "pending"], STARTED: ["moving", "sent"], CANCELLING: ["leaving", "canceling"], FINISHED: ["awake", "done"] };

function status({ status, fault }: Execution) {
  const [sign, word] = fault ? ["silent", "failed"] : signs[status];
  return <span class={`state ${sign}`}>{word}</span>;
}

/** Shows the result of a command, or why it is still pending. */
function result(one: Execution, all: Execution[], address: unknown, failure?: WakeFailure) {
  if (one.status !== "FINISHED") return reason(one, all, address, failure);
  if (!one.fault && !one.values && !one.omitted) return one.output ? <code>{one.output}</code> : "–";
  return (
    <>
      {one.fault?.words} <small>{one.fault?.code}</small>
      {one.values && (
        <details class="returned" open={one.values.length <= EXPANDED_MAX}>
          <summary>{many(one.values.length, "value")}</summary>
          {one.values.map(({ path, name, value, unit }) => (
            <div key={path}>
              <code>{path}</code> {name}: <bdi>{value}</bdi> {unit}
            </div>
          ))}
        </details>
      )}
      {one.omitted && `Omitted: ${one.omitted}`}
    </>
  );
}

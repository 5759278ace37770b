/** What the registry knows about one device: its state, labels, values and changes. */
import type { Refused } from "../api";
import type { View } from "../app";
import { useChange } from "../asking";
import { useLive } from "../live";
import { Table, Trouble, When, clock, decoded } from "../parts";
import { newestReadings } from "../readings/newest";
import { RoundedValue } from "../readings/value";
import { type AuditPage, type DesiredValues, type DeviceRecord, type DeviceState, collectionOf, equality, get, isInactive, protocolName, useScan } from "../registry";
import { to } from "../route";

/** Maximum number of audit records listed, newest first. */
const CHANGES_LISTED = 20;

export const STATES: DeviceState[] = ["online", "offline", "never-seen", "blocked"];

const signs: Record<DeviceState | DesiredValues["state"], string> = {
  online: "awake",
  offline: "",
  "never-seen": "asleep",
  blocked: "silent",
  "in-sync": "awake",
  pending: "moving",
  rejected: "silent",
  overridden: "asleep",
};

export const StateSign = ({ of }: { of: keyof typeof signs }) => <span class={`state ${signs[of]}`}>{of.replace("-", " ")}</span>;

/** Shows labels, each as a link to the devices that have it. */
export function Labels({ of }: { of: Record<string, string> }) {
  const labels = Object.entries(of);
  if (!labels.length) return <>–</>;
  return (
    <span class="labels">
      {labels.map(([key, value]) => {
        const find = equality(key, value);
        return (
          <a key={key} href={find && to("devices", "", { find })}>
            {key}=<bdi>{value}</bdi>
          </a>
        );
      })}
    </span>
  );
}

/** Reads the record of the device at a path. The data is null if there is no record, or if `as` may not read the registry. */
export function useRecord(path: string, as: string, scl: View["scl"]) {
  const [collection, name, ...deeper] = path.slice(scl.base.length + 1).split("/");
  const query = async (signal: AbortSignal) => {
    if (as !== scl.base || !name || deeper.length) return null;
    const record = await get<DeviceRecord>(scl, `devices/${name}`, signal).catch((error: Refused) => {
      if (error.status === 404 || isInactive(error)) return null;
      throw error;
    });
    // An scl and an application can have the same name.
    return record && collectionOf(record) === collection ? record : null;
  };
  return useLive(query, 4000, `${path} ${as}`);
}

/** Shows rows of a list of attributes, except those without a value. */
export function Rows({ of }: { of: Record<string, preact.ComponentChildren> }) {
  return (
    <>
      {Object.entries(of).map(
        ([name, value]) =>
          !!value && (
            <div key={name}>
              <dt>{name}</dt>
              <dd>{value}</dd>
            </div>
          ),
      )}
    </>
  );
}

export function RecordRows({ of: record }: { of: DeviceRecord }) {
  const { user, has_secret, has_unused_secret, has_token, certificate } = record.credentials;
  const credentials = [
    has_secret && `secret for user ${user}${has_unused_secret ? " (the newest secret has not been used yet)" : ""}`,
    has_token && "token",
    certificate && `certificate ${certificate}`,
  ];
  const rows = {
    State: <StateSign of={record.state} />,
    "Last contact": record.last_contact ? <When at={record.last_contact} /> : "never",
    Protocol: protocolName(record.protocol),
    Labels: <Labels of={record.labels} />,
    Credentials: credentials.filter(Boolean).join(", ") || "none in the registry",
    Added: record.added && <When at={record.added} />,
  };
  return <Rows of={rows} />;
}

export const facts = ({ manufacturer, model, serial, firmware, hardware }: DeviceRecord) => ({
  Manufacturer: manufacturer,
  Model: model,
  "Serial number": serial,
  Firmware: firmware,
  Hardware: hardware,
});

export function BlockButton({ of: { name, state }, scl, done }: { of: DeviceRecord; scl: View["scl"]; done: () => void }) {
  const { busy, error, change } = useChange(scl.base, done);
  const send = (action: string) => change({ method: "POST", path: `${scl.base}/devices/${encodeURIComponent(name)}/${action}` });
  const block = () => confirm(`Block ${name}? Its connections close, and it cannot authenticate until it is unblocked.`) && send("block");
  const isBlocked = state === "blocked";
  return (
    <>
      <button type="button" class={isBlocked ? undefined : "danger"} disabled={busy} onClick={isBlocked ? () => send("unblock") : block}>
        {isBlocked ? "Unblock" : "Block"}
      </button>
      <Trouble error={error} />
    </>
  );
}

/** Shows the newest reading of a device that is an application, and the values that it has published on the topic `reported`. */
export function Values({ of: record, path, as, scl }: { of?: DeviceRecord | null; path: string; as: string; scl: View["scl"] }) {
  const name = decodeURIComponent(path.slice(path.lastIndexOf("/") + 1));
  const { data, error } = useLive(signal => newestReadings(name, { scl, as, signal }), 10_000, `${path} ${as}`);
  const newest = data?.get(name);
  return (
    <>
      <h2>Values</h2>
      <Trouble error={error} />
      {newest ? (
        <p class="reading">
          <a href={to("tree", newest.container)}>Newest reading</a>: <bdi>{newest.row.name}</bdi> <RoundedValue row={newest.row} />, <When at={newest.row.time} />
        </p>
      ) : (
        data && <p class="none">No readings.</p>
      )}
      {record?.reported && (
        <Table
          label="Reported values"
          id={([key]) => key}
          rows={Object.entries(record.reported)}
          none="No reported values."
          columns={[
            { name: "Key", of: ([key]) => key, long: true },
            { name: "Reported value", of: ([, value]) => value, long: true },
          ]}
        />
      )}
    </>
  );
}

export function DesiredState({ of: { desired } }: { of: DeviceRecord }) {
  const lines = ({ values }: DesiredValues) =>
    Object.entries(values).map(([key, value]) => (
      <code key={key} class="line">
        {key}=<bdi>{value}</bdi>
      </code>
    ));
  return (
    <>
      <h2>Desired state</h2>
      <Table
        label="Desired state"
        id={({ preset }) => preset ?? ""}
        rows={desired}
        none="No preset applies to this device."
        mark={({ state }) => (state === "rejected" ? "bad" : undefined)}
        columns={[
          { name: "Preset", of: ({ preset }) => (preset ? <a href={to("devices", "", { find: `preset:${preset}=*` })}>{preset}</a> : <em>this device only</em>) },
          { name: "State", of: ({ state }) => <StateSign of={state} /> },
          { name: "Since", of: ({ since }) => (since ? <When at={since} /> : "–") },
          { name: "Values", of: lines, long: true },
          { name: "Fault", of: ({ fault }) => fault || "–", long: true },
        ]}
      />
    </>
  );
}

export function Changes({ of: { name, state }, scl }: { of: DeviceRecord; scl: View["scl"] }) {
  const query = new URLSearchParams({ device: name, limit: `${CHANGES_LISTED}` });
  // Blocking and unblocking change the key, so that their audit records appear immediately.
  const { data, error } = useScan(signal => get<AuditPage>(scl, `audit?${query}`, signal), `${query} ${state === "blocked"}`);
  return (
    <>
      <h2>Changes</h2>
      <Trouble error={error} stale={!!data} />
      {data && (
        <Table
          label="Changes"
          id={record => data.records.indexOf(record)}
          rows={data.records}
          none="The audit log has no changes to this device."
          mark={({ result }) => (result === "done" ? undefined : "bad")}
          columns={[
            { name: "Time", of: ({ at }) => <time dateTime={at}>{clock(at)}</time> },
            { name: "Action", of: ({ action }) => action },
            { name: "Actor", of: ({ actor, source }) => <><bdi>{actor}</bdi> <small>{source}</small></>, long: true },
            { name: "Detail", of: ({ target, detail }) => [target !== name && decoded(target), detail].filter(Boolean).join(": ") || "–", long: true },
            { name: "Result", of: ({ result }) => result, long: true },
          ]}
        />
      )}
      {data?.next && (
        <p class="none">
          For older changes, run <code>banyan ctl audit --device NAME</code>.
        </p>
      )}
    </>
  );
}

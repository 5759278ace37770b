/** All devices of the registry: counts, search and a list. The URL holds the search and the cursors of the pages so far. */
import type { View } from "../app";
import { read } from "../asking";
import { useLive } from "../live";
import { Pager } from "../pager";
import { Table, Trouble, When, count, many } from "../parts";
import { type DeviceCounts, type DevicePage, condition, equality, get, isInactive, pathOf, protocolName, useScan, words } from "../registry";
import { children } from "../resource";
import { go, to } from "../route";
import { Labels, STATES, StateSign } from "./device-record";
import { Members } from "./tree";

const PAGE_ROWS = 25;
/** Maximum number of firmware versions shown, the most frequent first. */
const VERSIONS_SHOWN = 8;
const INACTIVE_FOR = { "1h": "1 hour", "24h": "24 hours", "7d": "7 days", "30d": "30 days" };

export function Fleet({ scl, route }: View) {
  const search = route.query.get("find") ?? "";
  const inactive = route.query.get("inactive") ?? "";
  const cursors = (route.query.get("after") ?? "").split(".").filter(Boolean);
  const filter = new URLSearchParams(words(search).map(word => ["where", condition(word)]));
  if (inactive) filter.set("inactive", inactive);
  const paged = new URLSearchParams([...filter, ["limit", `${PAGE_ROWS}`], ...cursors.slice(-1).map(cursor => ["after", cursor])]);
  const counted = new URLSearchParams([...filter, ["count-by", "state"], ["count-by", "firmware"]]);
  const list = useScan(signal => get<DevicePage>(scl, `devices?${paged}`, signal), `${paged}`);
  const totals = useScan(signal => get<DeviceCounts>(scl, `devices?${counted}`, signal), `${counted}`);
  if (isInactive(list.error)) {
    return <Scls scl={scl} as={scl.base} why={`Only SCLs are listed, because ${list.error?.message.replace(/^\w+: /, "")}.`} />;
  }
  const address = (changed: Record<string, string>) => to("devices", "", { find: search, inactive, ...changed });
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const fields = new FormData(event.currentTarget as HTMLFormElement);
    go(address({ find: String(fields.get("find")).trim(), inactive: String(fields.get("inactive")) }));
  };
  const counts = totals.data?.counts;
  const total = counts?.filter(({ key }) => key === "state").reduce((sum, { count }) => sum + count, 0);
  const page = cursors.length + 1;
  const next = list.data?.next ?? "";
  const pages = total === undefined ? page + Number(!!next) : Math.ceil(total / PAGE_ROWS);
  const isFiltered = filter.size > 0;
  return (
    <>
      <form class="fields" onSubmit={submit}>
        <label class="wide">
          Find devices
          <input key={search} type="search" name="find" defaultValue={search} placeholder="meter- region=north firmware!=2.0 model=HG*" spellcheck={false} autocapitalize="off" />
        </label>
        <label class="medium">
          Inactive for
          <select key={inactive} name="inactive" onChange={event => event.currentTarget.form?.requestSubmit()}>
            {Object.entries({ "": "–", ...(inactive && { [inactive]: inactive }), ...INACTIVE_FOR }).map(([value, name]) => (
              <option key={value} value={value} selected={value === inactive}>
                {name}
              </option>
            ))}
          </select>
        </label>
        <button type="submit">Search</button>
      </form>
      {list.error ? <Trouble error={list.error} stale={!!list.data} /> : <Trouble error={totals.error} stale={!!counts} />}
      {(list.data?.incomplete || totals.data?.incomplete) && (
        <p class="notice">The states are incomplete because a shard has a new leader. Until the edges have reported to it, some online devices are shown as offline.</p>
      )}
      {counts && !!total && <Counts counts={counts} search={search} address={find => address({ find })} />}
      <p class="bar quiet">
        <span role="status">{total === undefined ? !totals.error && "Counting…" : many(total, isFiltered ? "matching device" : "device")}</span>
        {isFiltered && <a href={to("devices")}>Show all devices</a>}
        <span class="actions">
          <a href={to("tree", `${scl.base}/scls`)}>All SCLs</a>
        </span>
      </p>
      {list.data && (
        <Table
          label="Devices"
          id={({ name }) => name}
          rows={list.data.devices}
          none={page > 1 ? "No more devices." : isFiltered ? "No device matches." : "The registry is empty. Add devices with banyan ctl device import."}
          columns={[
            { name: "Device", of: device => <a href={to("devices", pathOf(device, scl))}>{device.name}</a>, long: true },
            { name: "State", of: ({ state }) => <StateSign of={state} /> },
            { name: "Last contact", of: ({ last_contact }) => (last_contact ? <When at={last_contact} /> : "–") },
            { name: "Protocol", of: ({ protocol }) => protocolName(protocol) },
            { name: "Model", of: ({ model }) => model || "–", long: true, extra: true },
            { name: "Firmware", of: ({ firmware }) => firmware || "–", long: true },
            { name: "Labels", of: ({ labels }) => <Labels of={labels} />, long: true },
          ]}
        />
      )}
      <Pager
        label="Device pages"
        page={page}
        pages={pages}
        hasNext={!!next && page < pages}
        turn={target => go(address({ after: [...cursors, next].slice(0, target - 1).join(".") }))}
      />
    </>
  );
}

/** Shows the counts as links. Each link adds its condition to the search, or removes it if the search has it. */
function Counts({ counts, search, address }: { counts: DeviceCounts["counts"]; search: string; address: (search: string) => string }) {
  const present = words(search);
  const tile = (key: string, value: string, number: number, name: preact.ComponentChildren) => {
    const word = equality(key, value);
    const isSelected = present.some(one => one === word);
    const changed = isSelected ? present.filter(one => one !== word) : [...present, word];
    return (
      <a key={value} href={word && (number || isSelected) ? address(changed.join(" ")) : undefined} aria-current={isSelected || undefined}>
        <bdi>{name}</bdi> <strong>{count(number)}</strong>
      </a>
    );
  };
  const inState = (state: string) => counts.find(({ key, value }) => key === "state" && value === state)?.count ?? 0;
  const versions = counts.filter(({ key }) => key === "firmware");
  return (
    <div class="counts">
      <section aria-label="Devices by state">
        <h3>State</h3>
        {STATES.map(state => tile("state", state, inState(state), <StateSign of={state} />))}
      </section>
      <section aria-label="Devices by firmware">
        <h3>Firmware</h3>
        {versions.slice(0, VERSIONS_SHOWN).map(({ value, count }) => tile("firmware", value, count, value || <em>not reported</em>))}
        {versions.length > VERSIONS_SHOWN && <small>and {many(versions.length - VERSIONS_SHOWN, "more version")}</small>}
      </section>
    </div>
  );
}

/** Lists the SCLs of the resource tree, for when the registry cannot be read. */
export function Scls({ scl, as, why }: { scl: View["scl"]; as: string; why: string }) {
  const path = `${scl.base}/scls`;
  const { data, error } = useLive(async signal => children(await read(path, as, signal), scl), 10_000, as);
  return (
    <>
      <p class="notice">
        {why} MQTT, CoAP and HTTP devices are under <a href={to("applications")}>Applications</a>.
      </p>
      <h2>SCLs</h2>
      <Trouble error={error} stale={!!data} />
      {data && <Members members={data.filter(({ of }) => of === "scl")} path={path} view="devices" />}
    </>
  );
}

/** The applications, each with its newest reading. Those that have been silent longest come first. */
import { useMemo } from "preact/hooks";
import type { Refused } from "../api";
import type { View } from "../app";
import { As, read, useAs } from "../asking";
import { useLive } from "../live";
import { Pager } from "../pager";
import { Table, Trouble, When, count, many } from "../parts";
import { type NewestReading, newestReadings } from "../readings/newest";
import { RoundedValue } from "../readings/value";
import { type Child, children } from "../resource";
import { go, to } from "../route";

const PAGE_ROWS = 20;
const LIST_REFRESH_MS = 30_000;
const READINGS_REFRESH_MS = 20_000;
/** Maximum number of applications whose readings are all requested. With more, only the visible page is. */
const SORTED_MAX = 5_000;

const collator = new Intl.Collator("en", { numeric: true });

export function Applications({ scl, route }: View) {
  const as = useAs(scl);
  const search = route.query.get("find") ?? "";
  const list = async (signal: AbortSignal) => {
    const members = children(await read(`${scl.base}/applications`, as, signal), scl);
    return members.filter(({ of }) => of === "application").sort((one, other) => collator.compare(one.name, other.name));
  };
  const { data: all, error } = useLive(list, LIST_REFRESH_MS, as);
  const isSmall = !!all && all.length <= SORTED_MAX;
  const fleet = useLive(async signal => (isSmall ? newestReadings("+", { scl, as, signal }) : undefined), READINGS_REFRESH_MS, `${as} ${isSmall}`);
  const isPaged = !!all && (!isSmall || (!!fleet.error && !fleet.data));
  const found = useMemo(() => {
    const time = ({ name }: Child) => fleet.data?.get(name)?.row.time ?? Number.MAX_SAFE_INTEGER;
    return (all ?? []).filter(({ name }) => name.toLowerCase().includes(search.trim().toLowerCase())).sort((one, other) => time(one) - time(other));
  }, [all, search, fleet.data]);
  const pages = Math.ceil(found.length / PAGE_ROWS);
  const page = Math.max(1, Math.min(Math.floor(Number(route.query.get("page"))) || 1, pages));
  const rows = found.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS);
  const names = isPaged ? rows.map(({ name }) => name) : [];
  const readPage = async (signal: AbortSignal) => {
    const results = new Map<string, NewestReading>();
    const failures = new Map<string, Refused>();
    for (const name of names) {
      try {
        for (const entry of await newestReadings(name, { scl, as, signal })) results.set(...entry);
      } catch (error) {
        signal.throwIfAborted();
        failures.set(name, error as Refused);
      }
    }
    return { results, failures };
  };
  const visible = useLive(readPage, READINGS_REFRESH_MS, `${as} ${names.join("/")}`);
  const readings = isPaged ? visible.data?.results : fleet.data;
  const newest = ({ name }: Child) => readings?.get(name);
  const failure = ({ name }: Child) => visible.data?.failures.get(name);
  const absent = (row: Child) => <small>{failure(row)?.message ?? (readings ? "No readings" : "Loading…")}</small>;
  return (
    <>
      <h1>Applications</h1>
      <As scl={scl} />
      <p class="bar">
        <input
          type="search"
          placeholder="Find an application"
          aria-label="Find"
          value={search}
          onInput={event => go(to("applications", "", { find: event.currentTarget.value }), true)}
        />
        {all && (
          <span class="quiet" role="status">
            {search && `${count(found.length)} of `}
            {many(all.length, "application")}, {isPaged ? "by name" : "longest silent first"}
          </span>
        )}
      </p>
      <Trouble error={error ?? (isPaged ? undefined : fleet.error)} stale={!!all} />
      {all && (
        <div class="applications">
          <Table
            label="Applications"
            id={({ path }) => path}
            rows={rows}
            none={search ? "No application matches." : "No applications are registered."}
            mark={row => (failure(row) ? "bad" : undefined)}
            columns={[
              { name: "Application", of: ({ name, path }) => <a href={to("tree", path)}>{name}</a>, long: true },
              { name: "Series", of: row => <SeriesLink newest={newest(row)} />, long: true },
              { name: "Newest value", of: row => (newest(row) ? <NewestValue newest={newest(row)} /> : absent(row)), figure: true, long: true },
              { name: "Measured", of: row => <Age newest={newest(row)} />, figure: true },
            ]}
          />
        </div>
      )}
      <Pager label="Application pages" page={page} pages={pages} turn={page => go(to("applications", "", { find: search, page: page > 1 ? `${page}` : "" }), true)} />
    </>
  );
}

function SeriesLink({ newest }: { newest?: NewestReading }) {
  if (!newest) return null;
  const { row, container, label } = newest;
  return <a href={to("tree", container)}>{row.name ? `${label}: ${row.name}` : label}</a>;
}

const NewestValue = ({ newest }: { newest?: NewestReading }) => (newest ? <RoundedValue row={newest.row} /> : null);

const Age = ({ newest }: { newest?: NewestReading }) => (newest ? <When at={newest.row.time} /> : null);

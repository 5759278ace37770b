/** The applications, each with its newest reading. Readings are requested only for the visible page. */
import { useMemo } from "preact/hooks";
import type { View } from "../app";
import { As, isRefusal, read, useAs } from "../asking";
import { useLive } from "../live";
import { Pager } from "../pager";
import { Table, Trouble, When, count, decoded, many } from "../parts";
import { type NewestReading, newestReadings } from "../readings/newest";
import { RoundedValue } from "../readings/value";
import { type Child, children } from "../resource";
import { go, to } from "../route";

const PAGE_ROWS = 20;
const LIST_REFRESH_MS = 30_000;
const READINGS_REFRESH_MS = 10_000;

const collator = new Intl.Collator("en", { numeric: true });

export function Applications({ scl, route }: View) {
  const as = useAs(scl);
  const search = route.query.get("find") ?? "";
  const list = async (signal: AbortSignal) => {
    const members = children(await read(`${scl.base}/applications`, as, signal), scl);
    return members.filter(({ of }) => of === "application").sort((one, other) => collator.compare(one.name, other.name));
  };
  const { data: all, error } = useLive(list, LIST_REFRESH_MS, as);
  const found = useMemo(() => (all ?? []).filter(({ name }) => name.toLowerCase().includes(search.trim().toLowerCase())), [all, search]);
  const pages = Math.ceil(found.length / PAGE_ROWS);
  const page = Math.max(1, Math.min(Math.floor(Number(route.query.get("page"))) || 1, pages));
  const rows = found.slice((page - 1) * PAGE_ROWS, page * PAGE_ROWS);
  const paths = rows.map(({ path }) => path);
  const { data: readings } = useLive(signal => newestReadings(paths, { scl, as, signal }), READINGS_REFRESH_MS, `${as} ${paths.join(" ")}`);
  const newest = ({ path }: Child) => readings?.get(path);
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
            {many(all.length, "application")}
          </span>
        )}
      </p>
      <Trouble error={error} stale={!!all} />
      {all && (
        <div class="applications">
          <Table
            label="Applications"
            id={({ path }) => path}
            rows={rows}
            none={search ? "No application matches." : "No applications are registered."}
            mark={row => (hasFailed(newest(row)) ? "bad" : undefined)}
            columns={[
              { name: "Application", of: ({ name, path }) => <a href={to("tree", path)}>{name}</a>, long: true },
              { name: "Series", of: row => <SeriesLink application={row.path} newest={newest(row)} />, long: true },
              { name: "Newest value", of: row => <NewestValue newest={newest(row)} />, figure: true, long: true },
              { name: "Measured", of: row => <Age newest={newest(row)} />, figure: true },
            ]}
          />
        </div>
      )}
      <Pager label="Application pages" page={page} pages={pages} turn={page => go(to("applications", "", { find: search, page: page > 1 ? `${page}` : "" }), true)} />
    </>
  );
}

const hasFailed = (newest?: NewestReading) => !!newest?.error && !isRefusal(newest.error.status);

function SeriesLink({ application, newest }: { application: string; newest?: NewestReading }) {
  const { row, container, isPartial } = newest ?? {};
  const label = decoded(container?.slice(`${application}/containers/`.length).replaceAll("/subcontainers/", "/") ?? "");
  return (
    <>
      {container && <a href={to("tree", container)}>{row?.name ? `${label}: ${row.name}` : label}</a>}
      {isPartial && <small> Not all containers were read.</small>}
    </>
  );
}

function NewestValue({ newest }: { newest?: NewestReading }) {
  if (!newest) return <small>Loading…</small>;
  if (newest.error) return <small>{hasFailed(newest) ? newest.error.message : "Not accessible"}</small>;
  return newest.row ? <RoundedValue row={newest.row} /> : <small>No readings</small>;
}

const Age = ({ newest }: { newest?: NewestReading }) => (newest?.row ? <When at={newest.row.time} /> : null);

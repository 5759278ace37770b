/** The contents of a container: its readings by time of measurement, and its latest instances. */
import { useContext, useRef } from "preact/hooks";
import { localZone } from "../calendar";
import { ReadingLabel, useReadingLabel } from "../definitions";
import { Trouble, When, many } from "../parts";
import { useRoute } from "../route";
import type { Source } from "./client";
import { Controls } from "./controls";
import { Downloads } from "./downloads";
import { InstancesTable, preview, useInstances } from "./instances";
import { type RangeData, type ReadingsData, load } from "./load";
import { Plots } from "./plots";
import { useRefreshed } from "./refresh";
import { type Selection, parseSelection } from "./selection";
import { ReadingsTable, SummariesTable } from "./tables";
import { RoundedValue } from "./value";

export function ContainerContents(source: Source) {
  const { label, error } = useReadingLabel(source.container);
  return (
    <ReadingLabel.Provider value={label}>
      <Trouble error={error} />
      <Contents {...source} />
    </ReadingLabel.Provider>
  );
}

function Contents(source: Source) {
  const label = useContext(ReadingLabel);
  const selection = parseSelection(useRoute().query);
  const problem = problemOf(selection);
  const { data: instances = [], error: streamError } = useInstances(source);
  const latest = instances.at(-1);
  const query = async (signal: AbortSignal) => (problem ? undefined : load(source, selection, signal));
  const { data, error } = useRefreshed(query, `${latest?.id} ${latest?.at}`, `${JSON.stringify(selection)} ${problem}`);
  // The previous selection stays visible until the next one has loaded or failed.
  const previous = useRef<ReadingsData>(undefined);
  previous.current = data ?? previous.current;
  const known = previous.current;
  const shown = data ?? (error || problem ? undefined : known);
  const isLoading = !data && !error && !problem;
  const isEmpty = known?.series.length === 0;
  return (
    <section aria-label="Values">
      {known?.newest && (
        <div class="newest">
          {known.newest.name && <span>{label(known.newest.name)}</span>}
          <output>
            <RoundedValue row={known.newest} />
          </output>
          <span class="quiet">
            measured <When at={known.newest.time} />
          </span>
        </div>
      )}
      {isEmpty && latest && (
        <div class="newest">
          <output class={preview(latest).length > 24 ? "longer" : undefined}>{preview(latest)}</output>
          <span class="quiet">
            <When at={latest.at} />
          </span>
        </div>
      )}
      {isEmpty && !latest && <p class="none">No values yet.</p>}
      {!isEmpty && (known || !isLoading) && <Controls selection={selection} data={known} />}
      {problem && (
        <p class="notice bad" role="alert">
          {problem}
        </p>
      )}
      <Trouble error={error ?? streamError} stale={!!data} />
      {isLoading && !shown && <p class="none">Loading readings…</p>}
      {shown && !isEmpty && (
        <div aria-busy={isLoading}>
          {shown.range ? (
            <RangeContents key={JSON.stringify(shown.selection)} source={source} range={shown.range} selection={shown.selection} />
          ) : (
            <p class="none">There are no readings for this series and range.</p>
          )}
        </div>
      )}
      {latest && (
        <details open={isEmpty}>
          <summary>Latest instances</summary>
          <InstancesTable instances={instances} />
        </details>
      )}
    </section>
  );
}

function problemOf({ since, until }: Selection): string | undefined {
  if (Number.isNaN(since) || Number.isNaN(until)) return "The range is invalid. Enter dates such as 2026-01-05 or 2026-01-05T10:00.";
  return since !== undefined && until !== undefined && since >= until ? "The range must start before it ends." : undefined;
}

function RangeContents({ source, range, selection }: { source: Source; range: RangeData; selection: Selection }) {
  // The table and the downloads contain summaries only if the user has chosen them, not because a plot needs them.
  const interval = selection.interval || selection.summary !== "mean" ? range.interval : undefined;
  return (
    <>
      <Plots range={range} selection={selection} />
      <div class="bar table-heading">
        <h2>{interval ? many(range.rows.length, "summary", "summaries") : `${range.hasMoreSeries ? "More than " : ""}${many(range.readingsCount, "reading")}`}</h2>
        <span class="quiet">Times are in {localZone()}.</span>
        <Downloads source={source} query={(interval && range.summaryQuery) || range.rawQuery} />
      </div>
      {interval ? <SummariesTable rows={range.rows} interval={interval} summary={selection.summary} /> : <ReadingsTable source={source} range={range} />}
    </>
  );
}

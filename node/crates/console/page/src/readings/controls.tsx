/** The fields that select series, range, interval and summary. */
import { useContext } from "preact/hooks";
import { MINUTE, intervals, localTime } from "../calendar";
import { ReadingLabel } from "../definitions";
import { type Series, seriesKey } from "./client";
import type { ReadingsData } from "./load";
import { type Selection, ranges, select, summaries } from "./selection";

const seriesLabel = ({ name, unit }: Series) => `${name || "(no name)"}${unit && ` (${unit})`}`;

/** Formats a time for a `datetime-local` field and for the URL. */
const fieldValue = (time: number | undefined) => (time === undefined || Number.isNaN(time) ? "" : localTime(time).slice(0, 16).replace(" ", "T"));

export function Controls({ selection, data }: { selection: Selection; data?: ReadingsData }) {
  const label = useContext(ReadingLabel);
  const known = data?.series ?? [];
  const { name, unit } = selection;
  const current = name === undefined ? undefined : (known.find(series => series.name === name && series.unit === (unit ?? series.unit)) ?? { name, unit: unit ?? "" });
  const series = current && !known.includes(current) ? [current, ...known] : known;

  const selectSeries = (key: string) => {
    const chosen = series.find(one => seriesKey(one) === key);
    select({ name: chosen?.name ?? "", unit: chosen?.unit ?? "", unnamed: chosen?.name === "" ? "true" : "" });
  };
  const selectRange = (range: string) => {
    if (range !== "custom") return select({ range, since: "", until: "" });
    const until = Math.ceil((data?.range?.until ?? Date.now()) / MINUTE) * MINUTE;
    select({ range: "", since: fieldValue(data?.range?.since ?? until - ranges["7d"].ms), until: fieldValue(until) });
  };
  return (
    <div class="fields controls">
      <Choice
        label="Series"
        value={current ? seriesKey(current) : ""}
        options={[["", "All series"], ...series.map((one): Option => [seriesKey(one), seriesLabel({ ...one, name: label(one.name) })])]}
        onChange={selectSeries}
      />
      <Choice
        label="Range"
        value={selection.range}
        options={[...Object.entries(ranges).map(([key, { label }]): Option => [key, label]), ["custom", "Custom"]]}
        onChange={selectRange}
      />
      <Choice
        label="Interval"
        value={selection.interval?.name ?? ""}
        options={[["", "Automatic"], ...Object.keys(intervals).map((key): Option => [key, key.charAt(0).toUpperCase() + key.slice(1)])]}
        onChange={interval => select({ interval })}
      />
      <Choice label="Summary" value={selection.summary} options={Object.entries(summaries)} onChange={summary => select({ summary: summary === "mean" ? "" : summary })} />
      {selection.range === "custom" && <CustomRange key={`${selection.since} ${selection.until}`} selection={selection} />}
    </div>
  );
}

type Option = [value: string, label: string];

function Choice({ label, value, options, onChange }: { label: string; value: string; options: Option[]; onChange: (value: string) => void }) {
  return (
    <label>
      {label}
      <select aria-label={label} value={value} onChange={event => onChange(event.currentTarget.value)}>
        {options.map(([value, label]) => (
          <option key={value} value={value}>
            {label}
          </option>
        ))}
      </select>
    </label>
  );
}

function CustomRange({ selection }: { selection: Selection }) {
  const submit = (event: SubmitEvent) => {
    event.preventDefault();
    const form = new FormData(event.currentTarget as HTMLFormElement);
    select({ since: String(form.get("since")), until: String(form.get("until")) });
  };
  return (
    <form class="fields" onSubmit={submit}>
      <label>
        Since
        <input type="datetime-local" name="since" defaultValue={fieldValue(selection.since)} />
      </label>
      <label>
        Until
        <input type="datetime-local" name="until" defaultValue={fieldValue(selection.until)} />
      </label>
      <button type="submit">Apply</button>
    </form>
  );
}

/** One plot for each selected series. */
import { useContext, useMemo } from "preact/hooks";
import { ReadingLabel } from "../definitions";
import { count, many } from "../parts";
import { Plot } from "../plot/plot";
import type { Point } from "../plot/points";
import { rounded } from "../rounding";
import { type Row, numberOf, plottedNumberOf, seriesKey } from "./client";
import type { RangeData } from "./load";
import { type Selection, type Summary, summaries } from "./selection";

export function Plots({ range, selection }: { range: RangeData; selection: Selection }) {
  const label = useContext(ReadingLabel);
  // The view renders twice a second, but the plots change only with their data.
  return useMemo(() => {
    const { plotted, rows, interval, numericCount, hasMoreSeries, notice } = range;
    if (notice) return <p class="notice">{notice}</p>;
    const { summary, since, until } = selection;
    const hasBars = summary !== "mean";
    return (
      <>
        <div class="plots">
          {plotted.map(series => {
            const own = rows.filter(({ name, unit }) => name === series.name && unit === series.unit);
            const points = own.flatMap(row => pointOf(row, summary) ?? []);
            const name = label(series.name) || "Value";
            if (!points.length) {
              return (
                <p key={seriesKey(series)} class="none">
                  {name} has no {summary} in this range.
                </p>
              );
            }
            const kind = interval ? `${summaries[summary]} per ${interval.name}` : many(points.length, "reading");
            const total = `${rounded(points.reduce((sum, { value }) => sum + value, 0))} ${series.unit}`.trim();
            const estimates = own.filter(row => row.estimated).length;
            return (
              <Plot
                key={seriesKey(series)}
                name={name}
                unit={series.unit}
                label={`${name}: ${kind}`}
                note={hasBars ? `${kind}, ${total} in total${estimates ? `, ${count(estimates)} estimated` : ""}` : interval ? `${kind}, with minimum and maximum` : kind}
                points={points}
                interval={interval}
                hasBars={hasBars}
                since={since}
                until={until}
                height={plotted.length === 1 ? 280 : 180}
              />
            );
          })}
        </div>
        {numericCount > plotted.length && (
          <p class="none">
            The plots show {plotted.length} of {hasMoreSeries && "at least "}
            {count(numericCount)} numeric series. Choose a series to see another one.
          </p>
        )}
      </>
    );
  }, [range, selection, label]);
}

function pointOf(row: Row, summary: Summary): Point | undefined {
  const value = plottedNumberOf(row.value ?? row[summary]);
  if (value === undefined) return undefined;
  const min = numberOf(row.min);
  const max = numberOf(row.max);
  return { time: row.time, value, band: summary === "mean" && min !== undefined && max !== undefined ? [min, max] : undefined };
}

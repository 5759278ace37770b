/** A time series as a line or as bars. The caption shows the value under the pointer. */
import { useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import { DAY, type Interval, SECOND, intervalLabel, localTime, startOf } from "../calendar";
import { many } from "../parts";
import { rounded } from "../rounding";
import { timeTicks, valueTicks } from "./axes";
import { Bar, Lines } from "./marks";
import type { Point } from "./points";

const RIGHT = 12;
const TOP = 10;
const BOTTOM = 22;
/** Approximate widths in pixels of a digit and of half a time label. */
const DIGIT = 7;
const HALF_LABEL = 28;

interface PlotProps {
  name: string;
  /** The accessible name. */
  label: string;
  /** At least one point, in chronological order. */
  points: Point[];
  unit?: string;
  /** The interval that each point summarizes, starting at its time. */
  interval?: Interval;
  /** Draws a bar for each interval instead of a line. */
  hasBars?: boolean;
  includesZero?: boolean;
  /** Extends the time axis beyond the points. */
  since?: number;
  until?: number;
  height?: number;
  /** Replaces the number of values in the caption. */
  note?: string;
}

export function Plot(props: PlotProps) {
  const { name, label, points, unit, interval, hasBars, height = 150, note } = props;
  const frame = useRef<HTMLDivElement>(null);
  const [width, setWidth] = useState(600);
  const [pointer, setPointer] = useState<number>();
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(Math.max(200, entry?.contentRect.width ?? 0)));
    if (frame.current) observer.observe(frame.current);
    return () => observer.disconnect();
  }, []);
  // Moving the pointer must not redraw thousands of marks.
  const { x, y, center, drawing } = useMemo(() => draw(props, width, height), [props, width, height]);

  const distance = (point: Point) => Math.abs(center(point.time) - (pointer ?? 0));
  const selected = pointer === undefined ? undefined : points.reduce((best, point) => (distance(point) < distance(best) ? point : best));
  const shown = selected ?? points.at(-1);
  const move = (event: PointerEvent) => setPointer(event.clientX - (frame.current?.getBoundingClientRect().left ?? 0));
  return (
    <figure class="plot">
      <figcaption>
        {name}
        <b>
          {shown && rounded(shown.value)} {unit}
        </b>
        {selected?.band && <span>{selected.band.map(rounded).join(" to ")}</span>}
        <span class="quiet">{selected ? (interval ? intervalLabel(interval, selected.time) : localTime(selected.time)) : (note ?? many(points.length, "value"))}</span>
      </figcaption>
      <div ref={frame}>
        <svg width={width} height={height} role="img" aria-label={label} onPointerMove={move} onPointerLeave={() => setPointer(undefined)}>
          {drawing}
          {selected &&
            (hasBars && interval ? (
              <Bar point={selected} interval={interval} x={x} y={y} isSelected />
            ) : (
              <>
                <line class="at" x1={x(selected.time)} x2={x(selected.time)} y1={TOP} y2={height - BOTTOM} />
                <circle class="at" cx={x(selected.time)} cy={y(selected.value)} r="4" />
              </>
            ))}
        </svg>
      </div>
    </figure>
  );
}

/** Returns the axes and marks of a plot, and their projection. */
function draw({ points, interval, hasBars, includesZero, since, until }: PlotProps, width: number, height: number) {
  const barInterval = hasBars ? interval : undefined;
  const end = (time: number) => (barInterval ? startOf(barInterval, time, 1) : time);
  const first = Math.min(points[0]?.time ?? 0, since ?? Infinity);
  const last = Math.max(end(points.at(-1)?.time ?? 0), until ?? -Infinity);
  const margin = first < last ? 0 : SECOND;
  const from = first - margin;
  const to = last + margin;

  const values = [...points.flatMap(point => point.band ?? point.value), ...(hasBars || includesZero ? [0] : [])];
  const min = values.reduce((one, other) => Math.min(one, other));
  const max = values.reduce((one, other) => Math.max(one, other));
  const ticks = valueTicks(min, max, Math.round(height / 50));
  const low = ticks[0]?.at ?? 0;
  const high = ticks.at(-1)?.at ?? 1;

  const left = 16 + DIGIT * Math.max(4, ...ticks.map(tick => tick.label.length));
  const x = (time: number) => left + ((time - from) / (to - from)) * (width - left - RIGHT);
  const y = (value: number) => height - BOTTOM - ((value - low) / (high - low)) * (height - TOP - BOTTOM);
  const center = (time: number) => (x(time) + x(end(time))) / 2;
  // The label of a day, week or month is centered below its bar.
  const isCalendar = !!barInterval && barInterval.ms >= DAY;
  const times = timeTicks(from, isCalendar ? to - 1 : to, Math.max(2, Math.floor((width - left) / 80)), barInterval?.ms);
  const place = (time: number) => (isCalendar && startOf(barInterval, time) === time ? center(time) : x(time));

  const drawing = (
    <g>
      {ticks.map(({ at, label }) => (
        <g key={at}>
          <line class="grid" x1={left} x2={width - RIGHT} y1={y(at)} y2={y(at)} />
          <text x={left - 8} y={y(at) + 4} text-anchor="end">
            {label}
          </text>
        </g>
      ))}
      {times.map(({ at, label }) => (
        <g key={at}>
          {!isCalendar && <line class="grid" x1={x(at)} x2={x(at)} y1={TOP} y2={height - BOTTOM + 4} />}
          <text x={Math.min(place(at), width - HALF_LABEL)} y={height - 4} text-anchor="middle">
            {label}
          </text>
        </g>
      ))}
      {barInterval ? points.map(point => <Bar key={point.time} point={point} interval={barInterval} x={x} y={y} />) : <Lines points={points} interval={interval} x={x} y={y} />}
    </g>
  );
  return { x, y, center, drawing };
}

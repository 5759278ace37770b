/** The lines and bars of a plot. */
import { type Interval, startOf } from "../calendar";
import { type Point, splitAtGaps } from "./points";

/** Converts times and values to pixels. */
export interface Projection {
  x: (time: number) => number;
  y: (value: number) => number;
}

/** A line with at most this many points marks each of them. */
const DOTS_MAX = 60;

export function Lines({ points, interval, x, y }: Projection & { points: Point[]; interval?: Interval }) {
  const pieces = splitAtGaps(points, interval?.ms);
  const dots = points.length <= DOTS_MAX ? points : pieces.filter(piece => piece.length === 1).flat();
  const outline = (piece: Point[], of: (point: Point) => number) => piece.map(point => `${x(point.time).toFixed(1)},${y(of(point)).toFixed(1)}`).join(" ");
  const band = (piece: Point[]) => `${outline(piece, point => point.band?.[1] ?? point.value)} ${outline(piece.toReversed(), point => point.band?.[0] ?? point.value)}`;
  return (
    <>
      {pieces.map(piece => (
        <g key={piece[0]?.time}>
          {piece[0]?.band && <polygon class="band" points={band(piece)} />}
          <polyline points={outline(piece, point => point.value)} />
        </g>
      ))}
      {dots.map(({ time, value }) => (
        <circle key={time} cx={x(time)} cy={y(value)} r="2" />
      ))}
    </>
  );
}

export function Bar({ point, interval, x, y, isSelected }: Projection & { point: Point; interval: Interval; isSelected?: boolean }) {
  const left = x(point.time);
  const width = x(startOf(interval, point.time, 1)) - left;
  const gap = width > 3 ? width * 0.15 : 0;
  // A value of zero keeps a thin bar, which distinguishes it from an interval without readings.
  const height = Math.max(1, Math.abs(y(point.value) - y(0)));
  return <rect class={isSelected ? "selected" : "column"} x={left + gap / 2} width={Math.max(0.5, width - gap)} y={point.value < 0 ? y(0) : y(0) - height} height={height} />;
}

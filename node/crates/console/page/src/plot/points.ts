/** The data of a plot, and the gaps in it. */

export interface Point {
  time: number;
  value: number;
  /** The minimum and maximum around a mean. */
  band?: [number, number];
}

/** Without a known interval, a gap is this many times longer than the median distance, and at least `GAP_MIN_MS`. */
const GAP_FACTOR = 10;
const GAP_MIN_MS = 2000;

/** Splits chronological points where nothing was measured, so that no line suggests values there. */
export function splitAtGaps(points: Point[], intervalMs?: number): Point[][] {
  const distances = points.map((point, index) => point.time - (points[index - 1]?.time ?? -Infinity));
  const median = distances.toSorted((one, other) => one - other)[Math.floor((distances.length - 1) / 2)] ?? 0;
  const gap = intervalMs && median <= intervalMs * 1.5 ? intervalMs * 1.5 : Math.max(median * GAP_FACTOR, GAP_MIN_MS);
  const pieces: Point[][] = [];
  points.forEach((point, index) => {
    if (index === 0 || (distances[index] ?? 0) > gap) pieces.push([]);
    pieces.at(-1)?.push(point);
  });
  return pieces;
}

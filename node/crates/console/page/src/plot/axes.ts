/** Chooses the ticks of a plot's axes. */
import { DAY, HOUR, MINUTE, SECOND, intervals, midnight, startOf } from "../calendar";

export interface Tick {
  at: number;
  label: string;
}

/** Returns round values that enclose a range, in steps of 1, 2 or 5. */
export function scale(from: number, to: number, steps: number): number[] {
  const rough = (to - from) / steps;
  const power = 10 ** Math.floor(Math.log10(rough));
  const step = power * ([1, 2, 5, 10].find(factor => factor * power >= rough * 0.999) ?? 10);
  const first = Math.floor(from / step + 1e-9);
  const last = Math.ceil(to / step - 1e-9);
  return Array.from({ length: last - first + 1 }, (_, index) => (first + index) * step);
}

/** Returns at least two ticks. A line of zeros lies at the bottom, and any other constant in the middle. */
export function valueTicks(min: number, max: number, steps: number): Tick[] {
  const size = Math.max(Math.abs(min), Math.abs(max));
  const margin = max - min > size * 1e-12 ? 0 : size * 0.1;
  const values = size === 0 ? [0, 1] : scale(min - margin, max + margin, steps);
  const [first = 0, second = 1] = values;
  const decimals = Math.max(0, -Math.floor(Math.log10(second - first) + 1e-9));
  const format = (value: number) =>
    size >= 1e12 || decimals > 8 ? value.toPrecision(4) : value.toLocaleString("en", { minimumFractionDigits: decimals, maximumFractionDigits: decimals });
  return values.map(at => ({ at, label: format(at) }));
}

const CLOCK_STEPS = [1, 2, 5, 10, 30, 60, 120, 300, 600, 1800, 3600, 7200, 10_800, 21_600, 43_200].map(seconds => seconds * SECOND);

const dayLabel = (time: number) => new Date(time).toLocaleDateString("en", { day: "numeric", month: "short" });
const monthLabel = (time: number) => new Date(time).toLocaleDateString("en", { month: "short", year: "numeric" });

/** Returns about `count` round local times in a range, at least `stepMin` milliseconds apart. */
export function timeTicks(from: number, to: number, count: number, stepMin = 0): Tick[] {
  const rough = Math.max((to - from) / count, stepMin);
  const step = CLOCK_STEPS.find(step => step >= rough);
  const ticks = step ? clockTicks(from, to, step) : calendarTicks(from, to, rough);
  return ticks.filter(({ at }) => at >= from && at <= to);
}

function clockTicks(from: number, to: number, step: number): Tick[] {
  const ticks: Tick[] = [];
  const day = new Date(from);
  // Counting on the local clock keeps the ticks round after a daylight-saving change.
  const start = day.getHours() * HOUR + day.getMinutes() * MINUTE;
  for (let clock = Math.floor(start / step) * step; ; clock += step) {
    const date = new Date(day.getFullYear(), day.getMonth(), day.getDate(), 0, 0, 0, clock);
    const at = date.getTime();
    if (at > to) return ticks;
    if (at <= (ticks.at(-1)?.at ?? -Infinity)) continue;
    ticks.push({ at, label: at === midnight(at) ? dayLabel(at) : date.toTimeString().slice(0, step < MINUTE ? 8 : 5) });
  }
}

function calendarTicks(from: number, to: number, rough: number): Tick[] {
  const unit = rough > 21 * DAY ? intervals.month : rough > 4 * DAY ? intervals.week : intervals.day;
  const stride = Math.ceil(rough / unit.ms);
  const ticks: Tick[] = [];
  for (let at = startOf(unit, from - 1, 1); at <= to; at = startOf(unit, at, stride)) {
    ticks.push({ at, label: unit === intervals.month ? monthLabel(at) : dayLabel(at) });
  }
  return ticks;
}

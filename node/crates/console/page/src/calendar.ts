/** Intervals of time. Days, weeks and months follow the browser's time zone, so a day can have 23 or 25 hours. */

export const SECOND = 1000;
export const MINUTE = 60 * SECOND;
export const HOUR = 60 * MINUTE;
export const DAY = 24 * HOUR;

export interface Interval {
  name: string;
  /** The value of the query parameter `every`. */
  every: string;
  /** The usual length. */
  ms: number;
}

export const ONE_MINUTE: Interval = { name: "minute", every: "1m", ms: MINUTE };

/** The intervals that a user can choose. */
export const intervals = {
  hour: { name: "hour", every: "1h", ms: HOUR },
  day: { name: "day", every: "1d", ms: DAY },
  week: { name: "week", every: "1w", ms: 7 * DAY },
  month: { name: "month", every: "P1M", ms: 30.44 * DAY },
} satisfies Record<string, Interval>;

export const localZone = (): string => Intl.DateTimeFormat().resolvedOptions().timeZone;

/** Returns local midnight, a number of days after the day that contains `time`. */
export function midnight(time: number, days = 0): number {
  const date = new Date(time);
  return new Date(date.getFullYear(), date.getMonth(), date.getDate() + days).getTime();
}

/** Returns the start of the interval that contains `time`, or of the interval `offset` places later. Weeks start on Monday. */
export function startOf(interval: Interval, time: number, offset = 0): number {
  const date = new Date(time);
  switch (interval) {
    case intervals.month:
      return new Date(date.getFullYear(), date.getMonth() + offset, 1).getTime();
    case intervals.week:
      return midnight(time, 7 * offset - ((date.getDay() + 6) % 7));
    case intervals.day:
      return midnight(time, offset);
    default:
      return (Math.floor(time / interval.ms) + offset) * interval.ms;
  }
}

/** Formats a time as `2026-01-31 17:05:09` in the local zone, with milliseconds if there are any. */
export function localTime(time: number): string {
  const date = new Date(time);
  const millis = date.getMilliseconds();
  return date.toLocaleString("sv") + (millis ? `.${String(millis).padStart(3, "0")}` : "");
}

/** Names the interval that starts at `time`: `2026-01` for a month, and `2026-01-31` for a day or week. */
export function intervalLabel(interval: Interval, time: number): string {
  if (interval === intervals.month) return localTime(time).slice(0, 7);
  if (interval.ms >= DAY) return localTime(time).slice(0, 10);
  return interval.ms >= MINUTE ? localTime(time).slice(0, 16) : localTime(time);
}

/** Rounds numbers for display. The table of readings and the downloads keep the digits that were sent. */

const short = new Intl.NumberFormat("en", { maximumSignificantDigits: 4, maximumFractionDigits: 2, roundingPriority: "morePrecision" });
const long = new Intl.NumberFormat("en", { maximumSignificantDigits: 10, maximumFractionDigits: 0, roundingPriority: "morePrecision", useGrouping: false });

/** Rounds to two decimal places, but keeps four significant digits of a small number. */
export function rounded(value: number): string {
  const size = Math.abs(value);
  return size >= 1e15 || (size > 0 && size < 1e-6) ? value.toExponential(3) : short.format(value);
}

/** Removes the floating-point error from a computed number such as 0.30000000000000004. */
export const withoutNoise = (value: number): string => long.format(value);

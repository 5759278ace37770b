/** Chooses the reading that represents a container. */
import { type Row, numberOf, seriesKey } from "./client";

/**
 * Returns the newest of the rows, which are sorted newest first. Exports repeat identifiers in every line, so among readings with the
 * same time, the series with the most different numbers wins.
 */
export function headline(rows: Row[]): Row | undefined {
  const numbers = new Map<string, Set<number>>();
  for (const row of rows) {
    const number = numberOf(row.value);
    if (number !== undefined) numbers.set(seriesKey(row), (numbers.get(seriesKey(row)) ?? new Set<number>()).add(number));
  }
  const variety = (row: Row) => numbers.get(seriesKey(row))?.size ?? 0;
  return rows.filter(({ time }) => time === rows[0]?.time).sort((one, other) => variety(other) - variety(one))[0];
}

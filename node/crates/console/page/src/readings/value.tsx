/** A single reading outside the table, such as the newest one. */
import { rounded } from "../rounding";
import { type Row, numberOf, textOf } from "./client";

const TEXT_MAX = 80;

/** Shows a rounded or shortened value with its unit. The tooltip has the exact number. */
export function RoundedValue({ row }: { row: Row }) {
  const number = numberOf(row.value);
  const text = textOf(row.value);
  const shortened = text.length > TEXT_MAX ? `${text.slice(0, TEXT_MAX)}…` : text;
  return <span title={number === undefined ? undefined : text}>{`${number === undefined ? shortened : rounded(number)} ${row.unit}`.trim()}</span>;
}

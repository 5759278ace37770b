/** What several views are made of. */
import { type ComponentChildren, Fragment } from "preact";
import { useEffect, useState } from "preact/hooks";
import type { Refused, Session } from "./api";
import { local } from "./resource";
import { to } from "./route";

type Scl = NonNullable<Session["scl"]>;

export interface Column<T> {
  name: string;
  of: (row: T) => ComponentChildren;
  /** Set to the right, in figures of the same width. */
  figure?: boolean;
  /** May take several lines. */
  long?: boolean;
  /** Left out on a narrow screen. */
  extra?: boolean;
}

/** A table; on a narrow screen each row is a small list, unless it is `plain`. */
export function Table<T>(props: {
  columns: Column<T>[];
  rows: T[];
  label: string;
  id: (row: T) => string | number;
  none?: ComponentChildren;
  mark?: (row: T) => string | undefined;
  plain?: boolean;
}) {
  const { columns, rows, label, id, none = "None.", mark, plain } = props;
  if (!rows.length) return <p class="none">{none}</p>;
  const kind = (column: Column<T>) => [column.figure && "figure", column.long && "long", column.extra && "extra"].filter(Boolean).join(" ");
  return (
    <table aria-label={label} class={plain ? undefined : "cards"}>
      <thead>
        <tr>
          {columns.map(column => (
            <th key={column.name} scope="col" class={kind(column)}>
              {column.name}
            </th>
          ))}
        </tr>
      </thead>
      <tbody>
        {rows.map(row => (
          <tr key={id(row)} class={mark?.(row)}>
            {columns.map(column => (
              <td key={column.name} class={kind(column)} data-name={column.name}>
                <span>{column.of(row)}</span>
              </td>
            ))}
          </tr>
        ))}
      </tbody>
    </table>
  );
}

/** Why there is nothing, or nothing new. */
export function Trouble({ error, stale }: { error?: Refused; stale?: boolean }) {
  if (!error) return null;
  return (
    <p class="notice bad" role="alert">
      <strong>{error.status || "No response"}</strong> {error.message}
      {stale && ". The data shown may be out of date."}
    </p>
  );
}

/** The path of a resource, as a link to it. */
export function Path({ path, scl }: { path: string; scl: Scl }) {
  const ours = local(path, scl);
  return ours ? (
    <a class="path" href={to("tree", ours)}>
      <Breaking text={decoded(path)} />
    </a>
  ) : (
    <span class="path">
      <Breaking text={path} />
    </span>
  );
}

/** A path that goes on in the next line after a slash. */
export function Breaking({ text }: { text: string }) {
  return (
    <>
      {text.split(/(?<=[^/]\/)(?=[^/])/).map((part, index) => (
        <Fragment key={index}>
          {index > 0 && <wbr />}
          {part}
        </Fragment>
      ))}
    </>
  );
}

export function decoded(path: string): string {
  try {
    return decodeURI(path);
  } catch {
    return path;
  }
}

const units: [number, string][] = [
  [86_400, "d"],
  [3_600, "h"],
  [60, "min"],
  [1, "s"],
];

export function span(ms: number): string {
  const seconds = Math.abs(ms) / 1000;
  const [size, unit] = units.find(([size]) => seconds >= size) ?? [1, "s"];
  return `${Math.floor(seconds / size)} ${unit}`;
}

/** The time by the reader's clock, as `2026-01-31 17:05:09`. */
export const clock = (at: string | number) => new Date(at).toLocaleString("sv");

/** A time as it is from now; the time itself is shown to whoever points at it. */
export function When({ at }: { at: string | number }) {
  const [now, setNow] = useState(Date.now);
  useEffect(() => {
    const timer = setInterval(() => setNow(Date.now()), 1000);
    return () => clearInterval(timer);
  }, []);
  const time = new Date(at);
  const past = now - time.getTime();
  return (
    <time dateTime={time.toISOString()} title={`${clock(at)}\n${time.toISOString()}`}>
      {past >= 0 ? `${span(past)} ago` : `in ${span(past)}`}
    </time>
  );
}

export function bytes(number: number): string {
  const power = number < 1024 ? 0 : Math.min(4, Math.floor(Math.log2(number) / 10));
  const value = number / 1024 ** power;
  return `${value >= 100 || !power ? Math.round(value) : value.toFixed(1)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export const count = (number: number) => number.toLocaleString("en");

export function many(number: number, one: string, more = `${one}s`): string {
  return `${count(number)} ${number === 1 ? one : more}`;
}

export function Copy({ text, what = "Copy" }: { text: string; what?: string }) {
  const [done, setDone] = useState(false);
  const copy = async () => {
    // Plain HTTP from another machine has no clipboard.
    if (navigator.clipboard) await navigator.clipboard.writeText(text);
    else {
      const area = document.body.appendChild(Object.assign(document.createElement("textarea"), { value: text }));
      area.select();
      document.execCommand("copy");
      area.remove();
    }
    setDone(true);
    setTimeout(() => setDone(false), 1500);
  };
  return (
    <button type="button" class="quiet" onClick={copy}>
      {done ? "Copied" : what}
    </button>
  );
}

/** JSON and XML with one element a line; anything else as it came. */
export function pretty(text: string, type = ""): string {
  if (type.includes("json") || /^\s*[{[]/.test(text)) {
    try {
      return JSON.stringify(JSON.parse(text), null, 2);
    } catch {
      return text;
    }
  }
  return type.includes("xml") || /^\s*</.test(text) ? indented(text) : text;
}

function indented(xml: string): string {
  let depth = 0;
  const lines = xml.replace(/>\s*</g, ">\n<").split("\n");
  return lines
    .map(line => {
      const closes = line.startsWith("</");
      const opens = /^<[^!?/]/.test(line) && !line.endsWith("/>") && !line.includes("</");
      if (closes) depth -= 1;
      const shown = "  ".repeat(Math.max(0, depth)) + line;
      if (opens) depth += 1;
      return shown;
    })
    .join("\n");
}

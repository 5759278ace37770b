/** Finds the newest reading of applications with queries for many containers. */
import type { View } from "../app";
import { type Row, fetchRows } from "./client";
import { headline } from "./headline";

/** The newest values of each name show which series of a container changes. */
const RECENT = { newest: "3", within: "1d" };

export interface NewestReading {
  row: Row;
  /** The path of the container, and its name within the application. */
  container: string;
  label: string;
}

interface Reader {
  scl: View["scl"];
  as: string;
  signal: AbortSignal;
}

/** Returns the newest reading of each application that has one, by its name. `application` is a name, or "+" for all. */
export async function newestReadings(application: string, { scl, as, signal }: Reader): Promise<Map<string, NewestReading>> {
  const { rows } = await fetchRows({ container: scl.base, as }, { container: `${application}/#`, ...RECENT }, signal);
  const containers = new Map<string, Row[]>();
  for (const row of rows) {
    const label = row.container ?? "";
    if (!containers.get(label)?.push(row)) containers.set(label, [row]);
  }
  const results = new Map<string, NewestReading>();
  for (const [label, own] of containers) {
    // The label of a container outside an application starts with a slash.
    const [name, ...levels] = label.split("/");
    const row = headline(own.sort((one, other) => other.time - one.time));
    if (!name || !row || row.time <= (results.get(name)?.row.time ?? -Infinity)) continue;
    const container = `${scl.base}/applications/${encodeURIComponent(name)}/containers/${levels.map(encodeURIComponent).join("/subcontainers/")}`;
    results.set(name, { row, container, label: levels.join("/") });
  }
  return results;
}

/** Finds the newest reading of applications by querying their containers. */
import type { Refused } from "../api";
import type { View } from "../app";
import { find, isRefusal, read } from "../asking";
import { type Row, fetchRows } from "./client";
import { headline } from "./headline";
import { type Resource, children } from "../resource";

/** Browsers open six connections to a host, and other views of the console need some of them. */
const CONCURRENCY = 4;
/** Maximum number of containers that are queried for one application. */
const CONTAINERS_MAX = 20;
/** Number of readings that show which series of a container changes. */
const RECENT_ROWS = 100;

export interface NewestReading {
  row?: Row;
  container?: string;
  /** True if some containers were not queried or are not accessible. */
  isPartial?: boolean;
  error?: Refused;
}

interface Reader {
  scl: View["scl"];
  as: string;
  signal: AbortSignal;
}

/** Returns the newest reading of each application by its path. A failure affects only its own application. */
export async function newestReadings(applications: string[], reader: Reader): Promise<Map<string, NewestReading>> {
  const results = new Map<string, NewestReading>();
  const queue = applications.values();
  const work = async () => {
    for (const path of queue) {
      reader.signal.throwIfAborted();
      results.set(path, await newestReading(path, reader).catch((error: Refused) => ({ error })));
    }
  };
  await Promise.all(Array.from({ length: CONCURRENCY }, work));
  return results;
}

async function newestReading(application: string, { scl, as, signal }: Reader): Promise<NewestReading> {
  const members = (collection?: Resource) => (collection ? children(collection, scl) : []).filter(({ of }) => of === "container" || of === "locationContainer").map(({ path }) => path);
  const containers = members(await read(`${application}/containers`, as, signal));
  const result: NewestReading = {};
  // The loop also visits the subcontainers that it appends.
  for (const [index, container] of containers.entries()) {
    if (index === CONTAINERS_MAX) return { ...result, isPartial: true };
    try {
      const row = headline((await fetchRows({ container, as }, { newest: `${RECENT_ROWS}` }, signal)).rows);
      if (row && row.time > (result.row?.time ?? -Infinity)) Object.assign(result, { row, container });
    } catch (error) {
      if (!isRefusal((error as Refused).status)) throw error;
      result.isPartial = true;
    }
    containers.push(...members(await find(`${container}/subcontainers`, as, signal)).slice(0, CONTAINERS_MAX));
  }
  return result;
}

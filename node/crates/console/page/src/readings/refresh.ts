/** Repeats an expensive query when its container has changed. */
import { useRef } from "preact/hooks";
import { type Live, useLive } from "../live";

const CHECK_MS = 500;
/** Deleted and expired readings cause no event, so a result also expires. */
const AGE_MAX_MS = 60_000;
/** The delay between two queries is at least this many times the duration of the first. */
const DELAY_FACTOR = 4;
const RETRY_MS = 5000;

/** Runs `query` for each new `key`, and again after `revision` has changed. */
export function useRefreshed<T>(query: (signal: AbortSignal) => Promise<T>, revision: string, key: string): Live<T> {
  const cache = useRef<{ key: string; revision: string; result: Promise<T>; notBefore: number; expires: number }>(undefined);
  const run = async (signal: AbortSignal): Promise<T> => {
    const cached = cache.current;
    const start = performance.now();
    if (cached?.key === key && (start < cached.notBefore || (cached.revision === revision && start < cached.expires))) return cached.result;
    cache.current = undefined;
    const result = query(signal);
    const lifetime = await result.then(
      () => AGE_MAX_MS,
      () => RETRY_MS,
    );
    const end = performance.now();
    if (!signal.aborted) cache.current = { key, revision, result, notBefore: end + (end - start) * DELAY_FACTOR, expires: end + lifetime };
    return result;
  };
  return useLive(run, CHECK_MS, key);
}

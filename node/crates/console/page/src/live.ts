/** Questions that are asked again for as long as somebody looks. */
import { useCallback, useEffect, useRef, useState } from "preact/hooks";
import type { Refused } from "./api";

/** Whether the views stand still; one switch for all. */
export const pause = new (class extends EventTarget {
  on = false;
  turn() {
    this.on = !this.on;
    this.dispatchEvent(new Event("change"));
  }
})();

export function usePaused(): boolean {
  const [on, setOn] = useState(pause.on);
  useEffect(() => {
    const changed = () => setOn(pause.on);
    pause.addEventListener("change", changed);
    changed();
    return () => pause.removeEventListener("change", changed);
  }, []);
  return on;
}

export interface Live<T> {
  data?: T;
  /** Why the newest question has no answer; `data` is the last one that there was. */
  error?: Refused;
  again(): void;
}

/**
 * Asks at once, and again `every` ms after each answer, but not in a tab that nobody sees and not while the page is paused.
 * 0: only once. Another `key` is another question: what was known is forgotten.
 */
export function useLive<T>(question: (signal: AbortSignal) => Promise<T>, every: number, key: string): Live<T> {
  const [state, setState] = useState<{ key: string; data?: T; error?: Refused }>({ key });
  const [round, setRound] = useState(0);
  const newest = useRef(question);
  newest.current = question;
  useEffect(() => {
    const end = new AbortController();
    let timer = 0;
    const waits = () => document.hidden || pause.on;
    const next = async () => {
      clearTimeout(timer);
      timer = 0;
      try {
        const data = await newest.current(end.signal);
        if (!end.signal.aborted) setState({ key, data });
      } catch (error) {
        if (end.signal.aborted) return;
        setState(before => ({ key, data: before.key === key ? before.data : undefined, error: error as Refused }));
      }
      if (every && !end.signal.aborted) timer = window.setTimeout(() => waits() || next(), every);
    };
    // Whoever comes back sees what is now.
    const back = () => timer && !waits() && next();
    document.addEventListener("visibilitychange", back);
    pause.addEventListener("change", back);
    next();
    return () => {
      end.abort();
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", back);
      pause.removeEventListener("change", back);
    };
  }, [key, every, round]);
  const again = useCallback(() => setRound(round => round + 1), []);
  return state.key === key ? { data: state.data, error: state.error, again } : { again };
}

/** Pause before a broken stream is opened again, in ms. */
const REOPENED = 2000;

/**
 * Gathers the newest `kept` items of a stream, but reads nothing in a tab that nobody sees or while the page is paused. `open` gets
 * the last id, after which the stream goes on. Another `key` is another stream.
 */
export function useStream<T>(
  open: (last: string | undefined, signal: AbortSignal) => AsyncIterable<{ last?: string; items: T[] }>,
  kept: number,
  key: string,
): { data?: T[]; error?: Refused } {
  const [state, setState] = useState<{ key: string; data?: T[]; error?: Refused }>({ key });
  const newest = useRef(open);
  newest.current = open;
  useEffect(() => {
    let end = new AbortController();
    let timer = 0;
    let last: string | undefined;
    let data: T[] | undefined;
    const read = async () => {
      const { signal } = (end = new AbortController());
      try {
        for await (const part of newest.current(last, signal)) {
          if (signal.aborted) return;
          last = part.last ?? last;
          data = [...(data ?? []), ...part.items].slice(-kept);
          setState({ key, data });
        }
      } catch (error) {
        if (!signal.aborted) setState({ key, data, error: error as Refused });
      }
      if (!signal.aborted) timer = window.setTimeout(read, REOPENED);
    };
    const turn = () => {
      end.abort();
      clearTimeout(timer);
      if (!document.hidden && !pause.on) read();
    };
    document.addEventListener("visibilitychange", turn);
    pause.addEventListener("change", turn);
    read();
    return () => {
      end.abort();
      clearTimeout(timer);
      document.removeEventListener("visibilitychange", turn);
      pause.removeEventListener("change", turn);
    };
  }, [key, kept]);
  return state.key === key ? state : {};
}

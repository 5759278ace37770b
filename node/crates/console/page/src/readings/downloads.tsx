/** Saves the result of a query as a file, but only if the response is complete. */
import { useEffect, useRef, useState } from "preact/hooks";
import type { Refused } from "../api";
import { Trouble, decoded } from "../parts";
import { type Source, fetchComplete } from "./client";

const formats = { csv: "CSV", excel: "Excel" };
/** Time for the browser to start reading a file before its memory is released. */
const RELEASE_MS = 60_000;

export function Downloads({ source, query }: { source: Source; query: string }) {
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<Refused>();
  const running = useRef<AbortController>(undefined);
  useEffect(() => () => running.current?.abort(), []);

  // A plain link cannot be used, because it cannot send the headers that the console requires.
  const download = async (format: string) => {
    running.current = new AbortController();
    const { signal } = running.current;
    setBusy(true);
    setError(undefined);
    try {
      const { body } = await fetchComplete(source, `${query}&format=${format}`, signal);
      const name = source.container.split("/").filter((_, index, all) => index === all.length - 1 || all[index - 1] === "applications");
      save(body, `${decoded(name.join("-"))}${format === "excel" ? "-excel" : ""}.csv`);
    } catch (error) {
      if (!signal.aborted) setError(error as Refused);
    }
    setBusy(false);
  };
  return (
    <>
      <span class="actions">
        {isBusy && (
          <button type="button" class="quiet" onClick={() => running.current?.abort()}>
            Cancel download
          </button>
        )}
        {Object.entries(formats).map(([format, name]) => (
          <button key={format} type="button" class="quiet" disabled={isBusy} onClick={() => download(format)}>
            Download {name}
          </button>
        ))}
      </span>
      <Trouble error={error} />
    </>
  );
}

function save(file: Blob, name: string): void {
  const href = URL.createObjectURL(file);
  Object.assign(document.createElement("a"), { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), RELEASE_MS);
}

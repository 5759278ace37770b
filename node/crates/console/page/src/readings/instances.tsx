/** The instances that arrived last, which include content without readings. */
import { arrivals } from "../api";
import { useStream } from "../live";
import { Table, bytes, clock } from "../parts";
import { type Instance, instance, parse } from "../resource";
import type { Source } from "./client";

const LISTED = 12;
const PREVIEW_MAX = 200;

/** Follows the live stream of a container's instances. */
export function useInstances({ container, as }: Source) {
  return useStream<Instance>(
    async function* (last, signal) {
      const query = last ? `lastEventId=${last}` : `newest=${LISTED}`;
      for await (const events of arrivals(`${container}/contentInstances?${query}`, as, signal)) {
        const items = events.filter(({ data }) => data).map(({ data }) => instance(parse(data).attributes));
        yield { last: events.at(-1)?.id, items };
      }
    },
    LISTED,
    `${container} ${as}`,
  );
}

/** Returns the start of an instance's text, or its size and type if the content is binary. */
export function preview({ text, size, type }: Instance): string {
  if (text === undefined) return `${bytes(size)} of ${type}`;
  return text.length > PREVIEW_MAX ? `${text.slice(0, PREVIEW_MAX)}…` : text;
}

export function InstancesTable({ instances }: { instances: Instance[] }) {
  return (
    <Table
      label="Latest instances"
      plain
      id={({ id }) => id}
      rows={instances.toReversed()}
      columns={[
        { name: "Created", of: ({ at }) => <time>{clock(at)}</time> },
        { name: "Content", of: row => <code>{row.text === undefined ? "(binary)" : preview(row)}</code>, long: true },
        { name: "Type", of: ({ type }) => type, extra: true },
        { name: "Size", of: ({ size }) => bytes(size), figure: true, extra: true },
        { name: "Instance", of: ({ id }) => <code>{id}</code>, extra: true },
      ]}
    />
  );
}

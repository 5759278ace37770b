/** Requests that wait for other SCLs. */
import type { View } from "../app";
import { type Stored as Told, type StoredRequests, ask } from "../api";
import { useLive } from "../live";
import { Path, Table, Trouble, When, bytes, count } from "../parts";
import { Silent } from "./subscriptions";

export function Stored({ scl }: View) {
  const { data, error } = useLive(signal => ask<Told>("stored", { signal }), 3000, "stored");
  return (
    <>
      <h1>Store and forward</h1>
      <Trouble error={error} stale={!!data} />
      {data && (
        <>
          <Silent members={data.silent_members} />
          <Table<StoredRequests>
            label="Stored requests"
            id={({ scl, entity, category }) => `${scl} ${entity} ${category}`}
            rows={data.stored}
            none="No requests are queued for other SCLs. A request is queued if its target SCL is unreachable and it tolerates a delay, for example with the header X-etsi-trpdt: PT1H."
            mark={({ due }) => (Date.parse(due) < Date.now() ? "bad" : undefined)}
            columns={[
              { name: "Target SCL", of: stored => <code>{stored.scl}</code>, long: true },
              { name: "Requesting entity", of: ({ entity }) => <Path path={entity} scl={scl} />, long: true },
              { name: "Category", of: ({ category }) => category, figure: true },
              { name: "Requests", of: ({ requests }) => count(requests), figure: true },
              { name: "Size", of: ({ octets }) => bytes(octets), figure: true },
              { name: "Oldest", of: ({ oldest }) => <When at={oldest} /> },
              { name: "Next deadline", of: ({ due }) => <When at={due} /> },
            ]}
          />
          {data.more && <p class="none">The list is truncated.</p>}
        </>
      )}
    </>
  );
}

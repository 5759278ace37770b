/** The applications and devices that store the most. */
import type { View } from "../app";
import { ask } from "../api";
import { useLive } from "../live";
import { Path, Table, Trouble, bytes, count } from "../parts";

interface Subtree {
  path: string;
  bytes: number;
  instances: number;
  quota_bytes: number | null;
}

interface Usage {
  usage: Subtree[];
  subtrees: number;
  bytes: number;
  missing_shards: number;
}

const quota = ({ bytes: used, quota_bytes: max }: Subtree) => (max ? `${Math.floor((100 * used) / max)}% of ${bytes(max)}` : "–");

export function Storage({ scl }: View) {
  const { data, error } = useLive(signal => ask<Usage>("usage", { signal }), 10000, "usage");
  return (
    <>
      <h1>Storage</h1>
      <Trouble error={error} stale={!!data} />
      {data && (
        <>
          {data.missing_shards > 0 && <p role="alert">The list omits {count(data.missing_shards)} shards whose leaders did not respond.</p>}
          <Table<Subtree>
            label="Largest subtrees"
            id={({ path }) => path}
            rows={data.usage}
            none="Nothing is stored yet."
            mark={subtree => (subtree.quota_bytes && subtree.bytes >= subtree.quota_bytes ? "bad" : undefined)}
            columns={[
              { name: "Subtree", of: ({ path }) => <Path path={path} scl={scl} />, long: true },
              { name: "Size", of: subtree => bytes(subtree.bytes), figure: true },
              { name: "Instances", of: ({ instances }) => count(instances), figure: true },
              { name: "Quota", of: quota, figure: true },
            ]}
          />
          <p class="none">
            Total: {bytes(data.bytes)} in {count(data.subtrees)} subtrees, before compression and replication.
          </p>
        </>
      )}
    </>
  );
}

/** Who is told of what, and what still waits to be told. */
import { useState } from "preact/hooks";
import type { View } from "../app";
import { type Subscription, type Subscriptions as Told, ask } from "../api";
import { useLive } from "../live";
import { Path, Table, Trouble, When, count, many } from "../parts";
import { to } from "../route";

export function Subscriptions({ scl, route }: View) {
  const below = route.path;
  const [filter, setFilter] = useState("");
  const question = below ? `subscriptions?below=${encodeURIComponent(below)}` : "subscriptions";
  const { data, error } = useLive(signal => ask<Told>(question, { signal }), 3000, question);
  const found = (data?.subscriptions ?? []).filter(({ subscription, contact }) => `${subscription} ${contact}`.includes(filter));
  return (
    <>
      <h1>Subscriptions</h1>
      <p class="bar">
        <input type="search" placeholder="Filter by path or contact" aria-label="Filter" value={filter} onInput={event => setFilter(event.currentTarget.value)} />
        {below && (
          <span>
            under <code>{below}</code> <a href={to("subscriptions")}>Show all</a>
          </span>
        )}
      </p>
      <Trouble error={error} stale={!!data} />
      {data && (
        <>
          <Silent members={data.silent_members} />
          <Table<Subscription>
            label="Subscriptions"
            id={({ subscription }) => subscription}
            rows={found}
            none={
              filter ? (
                "No matches."
              ) : (
                <>
                  No subscriptions. <a href={to("request", `${below || `${scl.base}/applications`}/subscriptions`, { method: "POST" })}>Subscribe</a>
                </>
              )
            }
            mark={({ failures }) => (failures ? "bad" : undefined)}
            columns={[
              { name: "Subscription", of: ({ subscription }) => <Path path={subscription} scl={scl} />, long: true },
              { name: "Contact", of: ({ contact }) => <code>{contact || "–"}</code>, long: true },
              { name: "Delivery", of: state, long: true },
              { name: "Pending", of: ({ waiting }) => count(waiting), figure: true },
              { name: "Oldest", of: ({ oldest }) => (oldest ? <When at={oldest} /> : "–") },
            ]}
          />
          {data.more && <p class="none">The list is truncated. Subscriptions with pending notifications are listed first.</p>}
        </>
      )}
    </>
  );
}

function state({ waiting, failures, why }: Subscription) {
  if (failures) return <span class="state silent">{`failed ${many(failures, "time")}: ${why}`}</span>;
  return waiting ? <span class="state moving">delivering</span> : <span class="state awake">all delivered</span>;
}

/** What they know is missing. */
export function Silent({ members }: { members: number }) {
  if (!members) return null;
  return <p class="notice bad">{many(members, "node is", "nodes are")} not responding, so the list may be incomplete.</p>;
}

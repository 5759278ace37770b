/** Is all well, what do the edges answer, and how are nodes and groups: `banyan ctl status` and `banyan ctl edges`, live. */
import { useRef } from "preact/hooks";
import type { View } from "../app";
import { type Edge, type Member, type Overview, type Page, type Replica, type Some, ask } from "../api";
import { useLive } from "../live";
import { type Column, Table, Trouble, When, bytes, count, many } from "../parts";
import { go, to } from "../route";
import { Edges, Traffic, failing, rate, sums, useEdges } from "../traffic";

const EVERY = 2000;
/** Committed entries that a replica may lack before it is worth a word. */
const BEHIND = 100;
/** Per cent of failed requests that an operator should hear of. */
const FAILING = 1;
/** A new edge needs a moment to connect to every node. */
const CONNECTED_WITHIN = 60_000;
/** Up to this many nodes each has a column in the table of groups. */
const COLUMNS_MAX = 12;
/** Up to this many groups nobody needs to search. */
const FOUND_AT_A_GLANCE = 25;
/** Edges that a problem names; more are counted. */
const NAMED_MAX = 5;
/** Edges on a page. */
const ROWS = 25;

export function Cluster({ route }: View) {
  const selection = { find: route.query.get("find") ?? "", nodes: route.query.get("nodes") ?? "", groups: route.query.get("groups") ?? "" };
  const edgesPage = route.query.get("edges") ?? "";
  const question = `overview?${new URLSearchParams(selection)}`;
  const { data: answer, error } = useLive(signal => ask<Overview>(question, { signal }), EVERY, question);
  // The page before stays until the next one is here, and so does the focus.
  const latest = useRef(answer);
  const data = (latest.current = answer ?? latest.current);
  const { data: edges } = useEdges();
  if (!data) return <Trouble error={error} />;
  const { totals, nodes, groups } = data;
  const { backup, recovery_problems } = data.failover;
  const answering = totals.nodes - data.problems.silent.count;
  const minutes = sums(edges ?? []);
  const shownEdges = edges && pageOfEdges(edges, answering, Number(edgesPage) || 1);
  const turn = (list: "nodes" | "groups" | "edges") => (page: number) => go(to("cluster", "", { ...selection, edges: edgesPage, [list]: page > 1 ? `${page}` : "" }), true);
  return (
    <>
      <h1>Cluster</h1>
      <Trouble error={error} stale />
      <Health problems={data.problems} recovery={recovery_problems} answering={answering} edges={edges ?? []} failing={failing(minutes)} />
      <Traffic all={minutes} />
      <dl class="figures">
        <Figure name="Requests/s" value={rate(minutes.at(-1)?.perSecond ?? 0)} />
        <Figure name="Nodes" value={`${count(answering)} / ${count(totals.nodes)}`} bad={answering < totals.nodes} />
        <Figure name="Edges" value={edges ? count(edges.length) : "–"} />
        <Figure name="Groups" value={count(totals.groups)} note={totals.asleep ? `${count(totals.asleep)} asleep` : ""} />
        <Figure name="Moving" value={count(totals.moving)} />
        <Figure name="Entries/s" value={rate(totals.entries_per_second)} />
        <Figure name="On disk" value={bytes(totals.disk_bytes)} />
        {backup && (
          <Figure
            name="Restorable until"
            value={backup.restorable_until ? <When at={backup.restorable_until} /> : "–"}
            note={backup.keys.length ? `needs ${backup.keys.length > 1 ? "keys" : "key"} ${backup.keys.map(key => key.id).join(", ")}` : ""}
          />
        )}
        <Figure name="Cluster" value={<code>{data.cluster.slice(0, 8)}</code>} note={`epoch ${data.epoch}`} />
      </dl>

      {(selection.find || totals.nodes > COLUMNS_MAX || totals.groups > FOUND_AT_A_GLANCE) && (
        <p class="bar">
          <input
            type="search"
            placeholder="Find a node, zone or shard"
            aria-label="Find"
            value={selection.find}
            onInput={event => go(to("cluster", "", { find: event.currentTarget.value }), true)}
          />
        </p>
      )}

      <h2>Nodes</h2>
      <Pages label="Node pages" of={nodes} turn={turn("nodes")} />
      <Table label="Nodes" id={member => member.node} rows={nodes.rows} columns={COLUMNS} none="No matches." mark={member => (condition(member) === member.state ? undefined : "bad")} />

      <h2>Groups</h2>
      <Pages label="Group pages" of={groups} turn={turn("groups")}>
        {totals.troubled ? `${count(totals.troubled)} of ${count(totals.groups)} are moving, lagging, or missing a replica or leader. They are listed first.` : `All ${count(totals.groups)} are healthy.`}
      </Pages>
      {groups.rows.length ? <Groups data={data} /> : <p class="none">No matches.</p>}

      <h2>Edges</h2>
      {shownEdges && <Pages label="Edge pages" of={shownEdges} turn={turn("edges")} />}
      {shownEdges && <Edges edges={shownEdges.rows} nodes={totals.nodes} answering={answering} />}
    </>
  );
}

/** A page of the edges, first those that do not reach all nodes. The sums of the traffic need all edges, so they are cut here. */
function pageOfEdges(edges: Edge[], answering: number, wanted: number): Page<Edge> {
  const pages = Math.max(1, Math.ceil(edges.length / ROWS));
  const page = Math.min(Math.max(1, Math.floor(wanted)), pages);
  const ordered = [...edges.filter(edge => edge.members < answering), ...edges.filter(edge => edge.members >= answering)];
  return { page, pages, found: edges.length, rows: ordered.slice((page - 1) * ROWS, page * ROWS) };
}

/** Buttons that turn the pages of a list, if it has several. */
function Pages({ label, of, turn, children }: { label: string; of: Page<unknown>; turn: (page: number) => void; children?: string }) {
  const { page, pages, found } = of;
  if (pages === 1) return null;
  const button = (name: string, target: number) => (
    <button type="button" class="quiet" disabled={target === page} onClick={() => turn(target)}>
      {name}
    </button>
  );
  return (
    <p class="bar pages" role="group" aria-label={label}>
      {button("First", 1)}
      {button("Previous", Math.max(1, page - 1))}
      {button("Next", Math.min(pages, page + 1))}
      {button("Last", pages)}
      <span>{`Page ${count(page)} of ${count(pages)}, ${count(found)} rows.`}</span>
      {children && <span>{children}</span>}
    </p>
  );
}

/** A page of groups. In a small cluster each node has a column; in a large one each group names its nodes. */
function Groups({ data: { totals, groups, addresses, entries_per_second } }: { data: Overview }) {
  const hasColumns = totals.nodes <= COLUMNS_MAX;
  const nodes = Object.keys(addresses).sort();
  const short = names(nodes);
  const host = hosts(addresses);
  return (
    <>
      <div class="scroll" tabIndex={0} role="region" aria-label="Groups by node">
        <table class="matrix" aria-label="Groups">
          <thead>
            <tr>
              <th scope="col">Group</th>
              <th scope="col">State</th>
              {hasColumns ? (
                nodes.map(node => (
                  <th key={node} scope="col" class="node" title={`${node} ${addresses[node]}`}>
                    {short.get(node)}
                  </th>
                ))
              ) : (
                <th scope="col">Replicas</th>
              )}
              <th scope="col" class="figure">
                Entries/s
              </th>
              <th scope="col" class="figure extra">
                Term
              </th>
              <th scope="col" class="figure extra">
                Committed
              </th>
            </tr>
          </thead>
          <tbody>
            {groups.rows.map(group => (
              <tr key={group.group}>
                <th scope="row">{group.name.replace(/ \(.*/, "")}</th>
                <td>
                  <span class={`state ${group.state}`}>{group.state}</span>
                </td>
                {hasColumns ? (
                  nodes.map(node => (
                    <td key={node} class="node">
                      <Mark replica={group.replicas.find(replica => replica.node === node)} leaderless={group.state === "leaderless"} />
                    </td>
                  ))
                ) : (
                  <td class="replicas">
                    {group.replicas.map(replica => (
                      <span key={replica.node}>
                        <a href={to("cluster", "", { find: replica.node })} title={addresses[replica.node]}>
                          {host(replica.node)}
                        </a>
                        <Mark replica={replica} leaderless={group.state === "leaderless"} />
                      </span>
                    ))}
                  </td>
                )}
                <td class="figure">{rate(entries_per_second[group.group] ?? 0)}</td>
                <td class="figure extra">{count(group.term)}</td>
                <td class="figure extra">{count(group.committed_index)}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </div>
      <p class="legend">
        <Mark replica={replica("Leader")} /> leader <Mark replica={replica("Follower")} /> follower <Mark replica={replica("Learner")} /> learner
        <Mark replica={{ ...replica("Follower"), leaving: true }} /> leaving <Mark replica={replica("Follower")} leaderless /> no leader <Mark replica={replica(null)} /> unresponsive
      </p>
    </>
  );
}

/** What an operator asks first, in a sentence, or the things to look at. */
function Health(props: { problems: Overview["problems"]; recovery: string[]; answering: number; edges: Edge[]; failing: number }) {
  const { answering, edges, failing } = props;
  const { silent, not_ready, leaderless } = props.problems;
  const unnamed = not_ready.count - not_ready.first.length;
  const apart = edges.filter(edge => edge.members < answering && edge.up_ms > CONNECTED_WITHIN);
  const problems = [
    silent.count && `${many(silent.count, "node is", "nodes are")} not responding: ${listed(silent)}.`,
    ...not_ready.first.map(({ address, why }) => `${address} is not ready: ${why}.`),
    unnamed && `${many(unnamed, "more node is", "more nodes are")} not ready.`,
    leaderless.count && `No leader: ${listed(leaderless)}.`,
    ...props.recovery.map(problem => `${problem.charAt(0).toUpperCase()}${problem.slice(1)}.`),
    failing >= FAILING && `${failing.toFixed(1)}% of requests failed in the last five minutes.`,
    ...apart.slice(0, NAMED_MAX).map(({ host, edge, members }) => `Edge ${host || edge} is connected to only ${members} of ${answering} nodes.`),
    apart.length > NAMED_MAX && `${many(apart.length - NAMED_MAX, "more edge is", "more edges are")} not connected to all nodes.`,
  ].filter(problem => !!problem);
  if (!problems.length) {
    return (
      <p class="notice good" role="status">
        <strong>The cluster is healthy.</strong> {`${many(answering, "node is", "nodes are")} responding, and every shard has a leader.`}
      </p>
    );
  }
  return (
    <div class="notice bad" role="status">
      {problems.map(problem => (
        <p key={problem}>{problem}</p>
      ))}
    </div>
  );
}

const replica = (role: Replica["role"]): Replica => ({ node: "", role, applied_index: 0, lag: 0, leaving: false });

const listed = ({ count: all, first }: Some<string>) => first.join(", ") + (all > first.length ? ` and ${count(all - first.length)} more` : "");

const COLUMNS: Column<Member>[] = [
  { name: "Node", of: member => <code>{member.node}</code> },
  { name: "Address", of: member => <code>{member.address}</code>, long: true },
  { name: "Zone", of: member => member.zone || "–" },
  { name: "State", of: member => <span class={`state ${condition(member).replace(" ", "-")}`}>{member.answers ? condition(member) : "unresponsive"}</span> },
  { name: "Leaders", of: member => member.leads, figure: true },
  { name: "Replicas", of: member => `${member.replicas}${member.leaving ? ` + ${member.leaving} leaving` : ""}`, figure: true },
  { name: "On disk", of: member => (member.disk_bytes === null ? "–" : bytes(member.disk_bytes)), figure: true },
  { name: "Free", of: member => (member.free_bytes ? bytes(member.free_bytes) : "–"), figure: true },
  { name: "Release", of: member => member.release },
];

const condition = (member: Member) => (!member.answers ? "silent" : member.not_ready ? "not ready" : member.state);

/** The shortest beginnings of the nodes' names that tell them apart, at least four digits. */
function names(nodes: string[]): Map<string, string> {
  let length = 4;
  while (length < 16 && new Set(nodes.map(node => node.slice(0, length))).size < nodes.length) length += 1;
  return new Map(nodes.map(node => [node, node.slice(0, length)]));
}

/** Names a node by its address, without a domain and port that all have in common. */
function hosts(addresses: Record<string, string>): (node: string) => string {
  const ends = new Set(Object.values(addresses).map(address => /^[a-z][^.:]*(.*)/i.exec(address)?.[1]));
  const [end] = ends;
  return node => (ends.size === 1 && end ? addresses[node]?.slice(0, -end.length) : addresses[node]) ?? node;
}

function Figure({ name, value, note, bad }: { name: string; value: preact.ComponentChildren; note?: string; bad?: boolean }) {
  return (
    <div class={bad ? "bad" : undefined}>
      <dt>{name}</dt>
      <dd>
        {value} {note && <small>{note}</small>}
      </dd>
    </div>
  );
}

/** How a replica stands, in one sign. `leaderless`: its group has no leader that a majority answers. */
function Mark({ replica, leaderless }: { replica?: Replica; leaderless?: boolean }) {
  if (!replica) return null;
  const { role, lag, leaving } = replica;
  const kind = role === null ? "silent" : leaderless ? "leaderless" : leaving ? "leaving" : role.toLowerCase();
  const words = role === null ? "unresponsive" : `${leaderless ? "no leader" : role}${leaving ? ", leaving" : ""}${lag ? `, ${count(lag)} entries behind` : ""}`;
  return (
    <span class={`mark ${kind}`} role="img" aria-label={words} title={words}>
      {(lag ?? 0) > BEHIND && <small>{count(lag!)}</small>}
    </span>
  );
}

/** A cluster of 1,000 nodes and 100,000 shards. The edge sorts and paginates the lists; its own tests check that (`overview/tests.rs`). */
import type { Group, Member, Overview, Page, Replica } from "../src/api";
import { open, pictures } from "./look";
import { expect, test } from "./sign-in";

const NODES = 1000;
const SHARDS = 100_000;
const ROWS = 25;
/** The first nodes are unresponsive, and the first shards have no leader. */
const SILENT = 7;
const LEADERLESS = 6;

const number = (node: number) => (0x1000_0000_0000 + node * 0x1_2345_6789).toString(16).padStart(16, "a");
const address = (node: number) => `banyan-node-${node}.banyan-peers:7000`;

function member(node: number): Member {
  const answers = node >= SILENT;
  const disk = answers ? { disk_bytes: 2 ** 35, free_bytes: 2 ** 38 } : { disk_bytes: null, free_bytes: null };
  const load = { replicas: 300, leaving: 0, leads: answers ? 100 : 0 };
  return { node: number(node), address: address(node), zone: "abc".charAt(node % 3), release: "0.3.0", state: "member", answers, not_ready: null, ...load, ...disk };
}

const holders = (shard: number) => [0, 1, 2].map(step => (shard + step) % NODES);

function group(shard: number): Group {
  const replica = (node: number, index: number): Replica => ({
    node: number(node),
    role: node < SILENT ? null : index === 2 && shard >= LEADERLESS ? "Leader" : "Follower",
    applied_index: 1,
    lag: shard === 9 && index === 0 ? 12_345 : 0,
    leaving: false,
  });
  const state = shard < LEADERLESS ? "leaderless" : "asleep";
  const unused = { leader: null, leader_address: null, first_slot: null, last_slot: null };
  return { group: shard, name: `shard ${shard}`, term: 3, committed_index: 81_234, state, replicas: holders(shard).map(replica), ...unused };
}

function cut<T>(found: number, asked: string | null, row: (index: number) => T): Page<T> {
  const page = Number(asked) || 1;
  return { page, pages: found / ROWS, found, rows: Array.from({ length: ROWS }, (_, index) => row((page - 1) * ROWS + index)) };
}

function overview(query: URLSearchParams): Overview {
  const groups = cut(SHARDS, query.get("groups"), group);
  const five = [0, 1, 2, 3, 4];
  return {
    cluster: "5ca1ab1e5ca1ab1e",
    epoch: 4711,
    totals: { nodes: NODES, groups: SHARDS, asleep: 99_994, moving: 0, troubled: 900, disk_bytes: 2 ** 45, entries_per_second: 0 },
    problems: {
      silent: { count: SILENT, first: five.map(address) },
      not_ready: { count: 0, first: [] },
      leaderless: { count: LEADERLESS, first: five.map(shard => `shard ${shard}`) },
    },
    failover: {
      backup: { restorable_until: new Date(Date.now() - 300_000).toISOString(), keys: [{ id: "3f9a1c0be2d47a65" }] },
      recovery_problems: ["backup: the archive receives nothing from shard 0"],
    },
    nodes: cut(NODES, query.get("nodes"), member),
    groups,
    addresses: Object.fromEntries(groups.rows.flatMap(({ group }) => holders(group)).map(node => [number(node), address(node)])),
    entries_per_second: {},
  };
}

test("a large cluster is shown page by page", async ({ page }) => {
  await page.route("**/api/overview?*", route => route.fulfill({ json: overview(new URL(route.request().url()).searchParams) }));
  await page.reload();
  const nodes = page.getByRole("table", { name: "Nodes" }).locator("tbody tr");
  const groups = page.getByRole("table", { name: "Groups" }).locator("tbody tr");
  await expect(page.getByRole("status")).toContainText(/7 nodes are not responding: .*:7000 and 2 more\./);
  await expect(page.getByRole("status")).toContainText("shard 4 and 1 more.");
  await expect(page.getByRole("status")).toContainText("Backup: the archive receives nothing from shard 0.");
  await expect(page.getByText("needs key 3f9a1c0be2d47a65")).toBeVisible();
  await expect(nodes).toHaveCount(ROWS);
  await expect(groups).toHaveCount(ROWS);
  await expect(groups.first().getByRole("link")).toHaveText(["banyan-node-0", "banyan-node-1", "banyan-node-2"]);
  await pictures(page, "cluster-large");

  const pages = page.getByRole("group", { name: "Group pages" });
  await expect(pages.getByRole("button", { name: "Previous" })).toBeDisabled();
  await pages.getByRole("button", { name: "Last" }).click();
  await expect(pages).toContainText("Page 4,000 of 4,000");
  await page.getByRole("group", { name: "Node pages" }).getByRole("button", { name: "Next" }).click();
  await expect(nodes.first()).toContainText(address(25));
  await page.reload();
  await expect(nodes.first()).toContainText(address(25));
  await expect(groups.last()).toContainText("shard 99999");

  // A new search starts on the first page.
  const searched = page.waitForRequest("**/api/overview?find=node-7&nodes=&groups=");
  await page.getByRole("searchbox", { name: "Find" }).pressSequentially("node-7");
  await searched;
  await expect(page.getByRole("searchbox", { name: "Find" })).toBeFocused();
  await groups.first().getByRole("link", { name: "banyan-node-1" }).click();
  await expect(page.getByRole("searchbox", { name: "Find" })).toHaveValue(number(1));
  await page.unrouteAll({ behavior: "wait" });
});

test("the edge finds a group, and clamps an out-of-range page number to the last page", async ({ page }) => {
  await open(page, "/cluster?find=directory&groups=99");
  await expect(page.getByRole("table", { name: "Groups" }).getByRole("rowheader")).toHaveText(["directory"]);
  await expect(page.getByText("No matches.")).toBeVisible();
  await expect(page.getByRole("status")).toContainText("3 nodes are responding");
});

test("edges that are not connected to all nodes are listed first", async ({ page }) => {
  await page.route("**/api/edges", async route => {
    const [real] = (await (await route.fetch()).json()).edges;
    const edge = (index: number) => ({ ...real, edge: `${index}`, host: `edge-${index}`, members: index === 99 ? 1 : 3 });
    await route.fulfill({ json: { edges: Array.from({ length: 100 }, (_, index) => edge(index)) } });
  });
  await page.reload();
  const edges = page.getByRole("table", { name: "Edges" }).locator("tbody tr");
  await expect(edges).toHaveCount(ROWS);
  await expect(edges.first()).toContainText("edge-99");
  await page.getByRole("group", { name: "Edge pages" }).getByRole("button", { name: "Last" }).click();
  await expect(edges.last()).toContainText("edge-98");
  await page.unrouteAll({ behavior: "wait" });
});

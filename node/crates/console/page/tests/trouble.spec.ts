/** What a cluster that works does not show. */
import type { Overview } from "../src/api";
import { expect, test } from "./sign-in";

test("a silent node, a shard without a leader and one that moves catch the eye", async ({ page }) => {
  await page.route("**/api/overview?*", async route => {
    const answer = await route.fetch();
    const cluster = (await answer.json()) as Overview;
    const [silent, unready, last] = cluster.nodes.rows;
    unready!.not_ready = "the disk is nearly full";
    Object.assign(silent!, { answers: false, disk_bytes: null, free_bytes: null, leads: 0 });
    for (const group of cluster.groups.rows) {
      for (const replica of group.replicas) if (replica.node === silent!.node) Object.assign(replica, { role: null, lag: null });
    }
    const [, leaderless, moving] = cluster.groups.rows;
    Object.assign(leaderless!, { state: "leaderless", leader: null, leader_address: null });
    moving!.state = "moving";
    Object.assign(moving!.replicas.find(({ node }) => node === last!.node)!, { role: "Learner", lag: 12_345 });
    const one = <T>(item: T) => ({ count: 1, first: [item] });
    const not_ready = one({ address: unready!.address, why: unready!.not_ready });
    cluster.problems = { silent: one(silent!.address), not_ready, leaderless: one(leaderless!.name) };
    await route.fulfill({ json: cluster });
  });
  await page.reload();
  await expect(page.getByRole("status")).toContainText("1 node is not responding");
  await expect(page.getByRole("status")).toContainText("is not ready: the disk is nearly full");
  await expect(page.getByRole("status")).toContainText("No leader: shard");
  await expect(page.getByRole("table", { name: "Nodes" }).getByText(/^[0-9a-f]{16}$/)).toHaveCount(3);
  await expect(page.getByRole("row", { name: /leaderless/ }).getByRole("img", { name: "no leader" })).toHaveCount(2);
  await expect(page.getByRole("img", { name: "Learner, 12,345 entries behind" })).toBeVisible();
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme, reducedMotion: "reduce" });
    await page.screenshot({ path: `tests/shots/cluster-trouble-${colorScheme}.png`, fullPage: true });
  }
  // An answer that is still on its way when the test ends would be an error of no test.
  await page.unrouteAll({ behavior: "wait" });
});

test("an edge that is gone is told, and found again", async ({ page }) => {
  await expect(page.getByRole("table", { name: "Nodes" })).toBeVisible();
  await page.route("**/api/**", route => route.abort());
  await expect(page.getByRole("alert")).toContainText("the edge is not responding");
  await expect(page.getByRole("table", { name: "Nodes" })).toBeVisible();
  await page.unroute("**/api/**");
  await expect(page.getByRole("alert")).toHaveCount(0);
});

test("nothing is asked while nobody looks", async ({ page }) => {
  await expect(page.getByRole("table", { name: "Nodes" })).toBeVisible();
  await page.keyboard.press("p");
  await expect(page.getByRole("button", { name: "Paused" })).toBeVisible();
  let asked = 0;
  page.on("request", () => (asked += 1));
  // Longer than it takes until the next question would be asked.
  await page.waitForTimeout(2500);
  expect(asked).toBe(0);
  await page.keyboard.press("p");
  await expect.poll(() => asked).toBeGreaterThan(0);
});

test("who is signed out has to sign in again, and comes back to the same view", async ({ page }) => {
  await page.goto(`${process.env.CONSOLE}#/stored`);
  await page.context().clearCookies();
  await expect(page.getByRole("button", { name: "Sign in" })).toBeVisible();
  for (const colorScheme of ["light", "dark"] as const) {
    await page.emulateMedia({ colorScheme });
    await page.screenshot({ path: `tests/shots/sign-in-${colorScheme}.png` });
  }
  await page.getByLabel("Name").fill("dev");
  await page.getByLabel("Password").fill("not the password");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("alert")).toContainText("incorrect name or password");
  await page.getByLabel("Password").fill(process.env.PASSWORD!);
  await page.keyboard.press("Enter");
  await expect(page.getByRole("heading", { name: "Store and forward" })).toBeVisible();
  await page.getByRole("button", { name: "Sign out" }).click();
  await expect(page.getByRole("button", { name: "Sign in" })).toBeVisible();
});

test("the view follows an address that changes while the page starts", async ({ page }) => {
  await page.addInitScript(() =>
    addEventListener("DOMContentLoaded", () => {
      history.replaceState(null, "", "#/stored");
      dispatchEvent(new HashChangeEvent("hashchange"));
    }),
  );
  await page.reload();
  await expect(page.getByRole("heading", { name: "Store and forward" })).toBeVisible();
});

/** The list of applications, and the tree, with a fleet of meters. */
import type { Page } from "@playwright/test";
import { send } from "./cluster";
import { pictures } from "./look";
import { createContainer, store } from "./meter";
import { expect, test } from "./sign-in";

/** Only some of the listed applications exist, because registering all of them would slow down the suite. */
async function listUnits(page: Page, length: number): Promise<string[]> {
  const namedReference = Array.from({ length }, (_, index) => ({ id: `unit-${index}`, $t: `/m2m/applications/unit-${index}` }));
  await page.route("**/scl/m2m/applications", route => route.fulfill({ json: { applications: { applicationCollection: { namedReference } } } }));
  const queries: string[] = [];
  page.on("request", request => {
    if (/\/readings\?|\/containers/.test(request.url())) queries.push(new URL(request.url()).searchParams.get("container") ?? request.url());
  });
  await page.getByRole("link", { name: "Applications" }).click();
  return queries;
}

test("of 6,000 applications, only the visible page is queried, and a failure affects only its row", async ({ page }) => {
  await page.route(/container=unit-3%2F/, route => route.fulfill({ status: 503, json: { errorInfo: { additionalInfo: "a shard did not respond" } } }));
  const queries = await listUnits(page, 6000);
  const rows = page.getByRole("table", { name: "Applications" }).locator("tbody tr");
  await expect(rows.last()).toContainText("No readings");
  await expect(rows.nth(3)).toContainText("a shard did not respond");
  await expect(page.getByText("6,000 applications, by name")).toBeVisible();
  expect([...new Set(queries)]).toEqual(Array.from({ length: 20 }, (_, index) => `unit-${index}/#`));
  await page.unrouteAll({ behavior: "wait" });
});

test("2,000 applications take one query, and the longest silent comes first", async ({ page }) => {
  await store(await createContainer("unit-1500", "power"), { value: 1, time: new Date(Date.now() - 3_600_000).toISOString() });
  const container = await createContainer("unit-1999", "power");
  await store(container, { value: 1, time: new Date(Date.now() - 9 * 86_400_000).toISOString() });
  expect(await send("POST", `${container}/subcontainers`, { container: { id: "phase1" } }, "/m2m")).toBe(201);
  await store(`${container}/subcontainers/phase1`, { value: 82.726318, unit: "kW", time: new Date(Date.now() - 3.5 * 86_400_000).toISOString() });

  const queries = await listUnits(page, 2000);
  const rows = page.getByRole("table", { name: "Applications" }).locator("tbody tr");
  await expect(rows).toHaveCount(20);
  await expect(rows.last()).toContainText("No readings");
  await expect(rows.nth(0)).toContainText("unit-1999");
  await expect(rows.nth(1)).toContainText("unit-1500");
  await page.getByRole("button", { name: "Next" }).click();
  await expect(page.getByText("Page 2 of 100")).toBeVisible();
  await expect(rows.first()).toContainText("unit-18");
  expect([...new Set(queries)]).toEqual(["+/#"]);

  await page.getByLabel("Find").fill("T-1999");
  await expect(rows.getByRole("cell")).toHaveText(["unit-1999", "power/phase1", "82.73 kW", "3 d ago"]);
  await pictures(page, "applications");
  await page.setViewportSize({ width: 1280, height: 900 });
  await rows.getByRole("link", { name: "power/phase1" }).click();
  await expect(page.getByRole("treeitem", { name: "phase1" })).toBeInViewport();
  await page.unrouteAll({ behavior: "wait" });
});

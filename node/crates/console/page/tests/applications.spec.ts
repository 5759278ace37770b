/** The list of applications, and the tree, with a fleet of meters. */
import { send } from "./cluster";
import { pictures } from "./look";
import { createContainer, store } from "./meter";
import { expect, test } from "./sign-in";

test("2,000 applications are searched and paged, and only the visible page is queried", async ({ page }) => {
  const container = await createContainer("unit-1999", "power");
  await store(container, { value: 1, time: new Date(Date.now() - 9 * 86_400_000).toISOString() });
  expect(await send("POST", `${container}/subcontainers`, { container: { id: "phase1" } }, "/m2m")).toBe(201);
  await store(`${container}/subcontainers/phase1`, { value: 82.726318, unit: "kW", time: new Date(Date.now() - 3.5 * 86_400_000).toISOString() });
  // Only one of the listed applications exists, because registering all of them would slow down the suite.
  const namedReference = Array.from({ length: 2000 }, (_, index) => ({ id: `unit-${index}`, $t: `/m2m/applications/unit-${index}` }));
  await page.route("**/scl/m2m/applications", route => route.fulfill({ json: { applications: { applicationCollection: { namedReference } } } }));
  const queried = new Set<string>();
  page.on("request", request => {
    const name = /applications\/(unit-\d+)/.exec(request.url())?.[1];
    if (name) queried.add(name);
  });

  await page.getByRole("link", { name: "Applications" }).click();
  const rows = page.getByRole("table", { name: "Applications" }).locator("tbody tr");
  await expect(rows).toHaveCount(20);
  await expect(rows.last()).toContainText("Not accessible");
  expect(queried.size).toBe(20);
  await page.getByRole("button", { name: "Next" }).click();
  await expect(page.getByText("Page 2 of 100")).toBeVisible();
  await expect(rows.first()).toContainText("unit-20");

  await page.getByLabel("Find").fill("T-1999");
  await expect(rows.getByRole("cell")).toHaveText(["unit-1999", "power/phase1", "82.73 kW", "3 d ago"]);
  await pictures(page, "applications");
  await page.setViewportSize({ width: 1280, height: 900 });
  await rows.getByRole("link", { name: "power/phase1" }).click();
  await expect(page.getByRole("treeitem", { name: "phase1" })).toBeInViewport();
  await page.unrouteAll({ behavior: "wait" });
});

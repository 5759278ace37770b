/** The storage page. */
import { send } from "./cluster";
import { open } from "./look";
import { expect, test } from "./own-cluster";

test("the largest subtree is listed first", async ({ page }) => {
  // A new cluster may still be electing its leaders.
  await expect(async () => {
    expect([201, 409]).toContain(await send("POST", "/m2m/containers", { container: { id: "archive" } }, "/m2m"));
  }).toPass({ timeout: 40_000 });
  expect(await send("POST", "/m2m/containers/archive/contentInstances", "x".repeat(500_000), "/m2m")).toBe(201);
  await open(page, "/storage");
  await expect(page.getByRole("table", { name: "Largest subtrees" }).locator("tbody tr").first()).toContainText("archive");
});

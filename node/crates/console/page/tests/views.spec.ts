/** Every view against a cluster that runs, with a picture of each: light, dark, and as a phone shows it. */
import type { Edge } from "../src/api";
import { send } from "./cluster";
import { open, pictures } from "./look";
import { expect, test } from "./sign-in";

const METER = "/m2m/applications/meterReader";
const DATA = `${METER}/containers/DATA`;

test("the cluster with its nodes and groups", async ({ page }) => {
  await expect(page.getByRole("table", { name: "Nodes" }).locator("tbody tr")).toHaveCount(3);
  const groups = page.getByRole("table", { name: "Groups" });
  await expect(groups.getByRole("rowheader", { name: "directory" })).toBeVisible();
  await expect(groups.getByRole("img", { name: /^Leader/ }).first()).toBeVisible();
  await expect(page.getByRole("status")).toContainText("The cluster is healthy.");
  await expect(page.getByRole("table", { name: "Edges" }).locator("tbody tr")).toContainText(["3 of 3"]);
  await pictures(page, "cluster");
});

test("the requests of the last hour, with a gap where no edge reported", async ({ page }) => {
  let failed = 0;
  await page.route("**/api/edges", async route => {
    const { edges } = (await (await route.fetch()).json()) as { edges: Edge[] };
    const now = Math.floor(Date.now() / 60_000) * 60_000;
    const minute = (ago: number) => ({
      at_ms: now - ago * 60_000,
      counted_ms: 60_000,
      requests: 18_000 + Math.round(3000 * Math.sin(ago / 5)),
      refused: 40,
      failed: ago === 3 ? failed : 0,
      median_us: 900,
      p99_us: 6000 + 1500 * Math.cos(ago / 3),
    });
    const minutes = Array.from({ length: 60 }, (_, index) => 59 - index).filter(ago => ago < 20 || ago > 30);
    edges[0]!.minutes = minutes.map(minute);
    Object.assign(edges[0]!, { host: "edge-0", up_ms: 86_400_000 });
    const other = { ...edges[0]!, edge: "other", host: "edge-1", members: failed ? 2 : 3 };
    await route.fulfill({ json: { edges: [edges[0]!, other] } });
  });
  await page.reload();
  const requests = page.getByRole("img", { name: "Requests per second in the last hour" });
  await expect(requests.locator("polyline")).toHaveCount(2);
  await expect(page.getByRole("status")).toContainText("The cluster is healthy.");
  await pictures(page, "cluster-traffic");
  failed = 2000;
  await page.reload();
  await expect(page.getByRole("status")).toContainText("% of requests failed in the last five minutes.");
  await expect(page.getByRole("status")).toContainText("Edge edge-1 is connected to only 2 of 3 nodes.");
  await page.unrouteAll({ behavior: "wait" });
});

test("a container shows its values as they come", async ({ page }) => {
  await open(page, `/tree${DATA}`);
  await expect(page.getByRole("img", { name: /^Value: \d+ readings/ })).toBeVisible();
  await expect(page.getByRole("treeitem", { name: "DATA" })).toHaveAttribute("aria-selected", "true");
  await pictures(page, "tree");
  expect(await send("POST", `${DATA}/contentInstances`, "42.5")).toBe(201);
  await expect(page.getByRole("status")).toContainText("42.5");
});

test("several numbers in one content are several lines", async ({ page }) => {
  await open(page, `/tree${METER}/containers/climate`);
  await expect(page.locator(".plot")).toHaveCount(2);
  await expect(page.getByRole("img", { name: /^humidity: \d+ readings/ })).toBeVisible();
  await pictures(page, "tree-climate");
});

test("a resource as the interface gives it", async ({ page }) => {
  await open(page, `/tree${METER}`);
  await expect(page.getByText("unit/celsius")).toBeVisible();
  await pictures(page, "tree-application");
  await page.getByRole("link", { name: "XML" }).click();
  await expect(page.locator("pre")).toContainText("<m2m:searchString>floor/3</m2m:searchString>");
  await page.getByRole("link", { name: "JSON" }).click();
  await expect(page.locator("pre")).toContainText('"appId": "meterReader"');
});

test("the tree goes by keys", async ({ page }) => {
  await open(page, "/tree/m2m");
  const focused = page.locator(":focus");
  await expect(page.getByRole("treeitem", { name: "applications" })).toBeVisible();
  await page.getByRole("treeitem", { name: "/m2m" }).focus();
  for (const key of ["ArrowDown", "ArrowDown"]) await page.keyboard.press(key);
  await expect(focused).toHaveText("applications");
  await page.keyboard.press("ArrowRight");
  await expect(page.getByRole("treeitem", { name: "heating" })).toBeVisible();
  await page.keyboard.press("ArrowRight");
  await expect(focused).toHaveAttribute("aria-level", "3");
  await page.keyboard.press("Enter");
  await expect(page).toHaveURL(/tree\/m2m\/applications\/\w+/);
  await page.keyboard.press("g");
  await page.keyboard.press("w");
  await expect(page.getByRole("heading", { name: "Why denied" })).toBeVisible();
  await page.keyboard.press("?");
  await expect(page.getByRole("dialog")).toBeVisible();
  await pictures(page, "keys");
});

test("who may not read is told why", async ({ page }) => {
  await open(page, `/tree${DATA}?as=/m2m/applications/heating`);
  const why = page.getByRole("region", { name: "Explanation" });
  await expect(why.getByRole("heading")).toContainText("404");
  await expect(why).toContainText("the default access right allows");
  await pictures(page, "tree-denied");
});

test("the change that would allow a refused request is prepared", async ({ page }) => {
  const [lights, reader] = ["/m2m/applications/lighting", "/m2m/applications/heating"];
  const answer = page.getByRole("region", { name: "Response" });
  const sent = async () => {
    await page.getByRole("button", { name: "Send" }).click();
    await expect(answer).toContainText(/^20\d/);
  };
  expect(await send("POST", `${lights}/containers`, { container: { id: "lamp" } }, lights)).toBe(201);
  const denied = `/why${lights}/containers/lamp?from=${reader}&method=`;
  await open(page, `${denied}RETRIEVE`);
  // There is no accessRight yet: one is made, then the container uses it.
  await page.getByRole("link", { name: "Create an accessRight that allows this" }).click();
  await sent();
  await open(page, `${denied}RETRIEVE`);
  await page.getByRole("button", { name: "Assign it to lamp" }).click();
  await expect(page.getByLabel("Body")).toHaveValue(/for-lamp/);
  await sent();
  expect(await send("GET", `${lights}/containers/lamp`, undefined, reader)).toBe(200);
  expect(await send("GET", `${lights}/containers/lamp`, undefined, lights)).toBe(200);
  // Now there is one, and it gets a permission.
  await open(page, `${denied}DELETE`);
  await page.getByRole("button", { name: "Add a permission to accessRight for-lamp" }).click();
  await expect(page.getByLabel("Body")).toHaveValue(/DELETE/);
  await sent();
  expect(await send("DELETE", `${lights}/containers/lamp`, undefined, reader)).toBe(204);
});

test("resources are found by their searchStrings", async ({ page }) => {
  await open(page, "/search");
  const field = page.getByLabel("Partial name or searchStrings");
  await field.fill("reader");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("region", { name: "Names" }).getByRole("link")).toHaveText([METER]);
  await field.fill("clim");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("region", { name: "Names" }).getByRole("link")).toHaveText([`${METER}/containers/climate`]);
  await field.fill("unit/celsius");
  await page.keyboard.press("Enter");
  await expect(page.getByRole("region", { name: "Discovery results" }).getByRole("link")).toHaveText([METER, DATA]);
  await pictures(page, "search");
});

test("a subscription tells whether its subscriber takes what it gets", async ({ page }) => {
  await open(page, "/subscriptions");
  const row = (name: string) => page.getByRole("row", { name: new RegExp(`subscriptions/${name}`) });
  await expect(row("dashboard")).toContainText("all delivered");
  await expect(row("gone")).toContainText(/failed \d+ times?: /);
  await pictures(page, "subscriptions");
});

test("what waits for another SCL", async ({ page }) => {
  const scl = { sclId: "away", link: `${process.env.SILENT}/m2m`, mgmtProtocolType: "OMA_DM", sclType: "GSCL" };
  expect(await send("POST", "/m2m/scls", { scl }, "/m2m/scls/away")).toBe(201);
  const later = { "X-etsi-correlationID": "one", "X-etsi-trpdt": "PT1H" };
  expect(await send("POST", "/away/m2m/containers", { container: { id: "x" } }, METER, later)).toBe(202);
  await open(page, "/stored");
  await expect(page.getByRole("table", { name: "Stored requests" })).toContainText("away");
  await pictures(page, "stored");
});

test("requests are written down as they come in", async ({ page }) => {
  const lifts = "/m2m/applications/lifts";
  const seen = page.getByRole("list", { name: "Requests" }).getByRole("listitem");
  await open(page, "/recorder?entity=lifts");
  await expect(page.getByText("No requests yet")).toBeVisible();
  await send("GET", lifts, undefined, lifts);
  await send("POST", "/m2m/applications", { application: { appId: "lifts" } }, lifts);
  await send("GET", DATA, undefined, lifts);
  await expect(seen).toHaveCount(3);
  await seen.filter({ hasText: "DATA" }).getByRole("button").click();
  await expect(page.getByRole("region", { name: "Explanation" })).toContainText("the default access right allows");
  await pictures(page, "recorder");
  await page.getByLabel("Only rejected and failed").check();
  await expect(seen).toHaveCount(0);
  await send("GET", lifts, undefined, lifts);
  await send("GET", DATA, undefined, lifts);
  await expect(seen).toHaveText([/404/]);
});

test("why somebody may do something", async ({ page }) => {
  await open(page, "/why");
  await page.getByLabel("Requesting entity").fill("/m2m/applications/heating");
  await page.getByLabel("Target resource").fill(DATA);
  await page.getByRole("button", { name: "Explain" }).click();
  await expect(page.getByRole("region", { name: "Explanation" })).toContainText("STATUS_NOT_FOUND");
  await expect(page).toHaveURL(/#\/why\/m2m\/.*from=/);
  await pictures(page, "why");
});

test("a resource is made, changed and deleted in somebody's name", async ({ page }) => {
  const answer = page.getByRole("region", { name: "Response" });
  await open(page, `/tree${METER}/containers?as=${METER}`);
  await page.getByRole("link", { name: "New resource" }).click();
  const body = page.getByLabel("Body");
  await expect(body).toHaveValue(/maxNrOfInstances/);
  await body.fill('{"container": {"id": "made", "maxNrOfInstances": 3}}');
  await expect(page.getByRole("region", { name: "curl" })).toContainText(`From: ${METER}`);
  await page.getByRole("button", { name: "Send" }).click();
  await expect(answer).toContainText("201 Created");
  await pictures(page, "request");
  await answer.getByRole("link", { name: `${METER}/containers/made` }).click();

  await page.getByRole("link", { name: "Edit" }).click();
  await expect(body).toHaveValue(/"maxNrOfInstances": 3/);
  await body.fill((await body.inputValue()).replace("3", "5"));
  await page.keyboard.press("Control+Enter");
  await expect(answer).toContainText(/^20\d/);

  await open(page, `/tree${METER}/containers/made?as=${METER}`);
  await expect(page.getByText("5", { exact: true })).toBeVisible();
  await page.getByRole("link", { name: "Delete" }).click();
  await page.getByRole("button", { name: "Delete recursively" }).click();
  await expect(answer).toContainText(/^20\d/);
  expect(await send("GET", `${METER}/containers/made`)).toBe(404);
});

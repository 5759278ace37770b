/** The readings of a container: plots, tables and downloads. */
import { readFile } from "node:fs/promises";
import type { Page } from "@playwright/test";
import { send } from "./cluster";
import { open, pictures } from "./look";
import { createContainer, household, store } from "./meter";
import { expect, test } from "./sign-in";

test.use({ timezoneId: "Europe/Berlin" });

const rowsOf = (page: Page, table: string) => page.getByRole("table", { name: table }).locator("tbody tr");
const plot = (page: Page, name: string) => page.getByRole("img", { name });

async function download(page: Page, format: string): Promise<string[]> {
  const [file] = await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name: `Download ${format}` }).click()]);
  return (await readFile(await file.path(), "utf8")).trimEnd().split(/\r?\n/);
}

test("old readings are plotted, summarized, paged and downloaded by time of measurement", async ({ page }) => {
  const container = await createContainer("house", "electricity");
  await store(container, household("2024-12-31T23:00Z", "2025-01-26T23:00Z"));
  await open(page, `/tree${container}`);
  await expect(plot(page, "power: 672 readings")).toBeVisible();
  await expect(plot(page, "energy: 672 readings")).toBeVisible();

  await page.getByLabel("Series").selectOption({ label: "power (kW)" });
  await expect(page.getByRole("heading", { name: "672 readings" })).toBeVisible();
  const rows = rowsOf(page, "Readings");
  await expect(rows.first()).toContainText("2025-01-26 23:45:00");
  await pictures(page, "readings");
  await page.getByRole("button", { name: "Next" }).click();
  await expect(rows.first()).toContainText("2025-01-26 20:00:00");
  await page.getByRole("button", { name: "Previous" }).click();
  await expect(rows.first()).toContainText("2025-01-26 23:45:00");

  await page.getByLabel("Range").selectOption("all");
  await expect(plot(page, "power: Mean per hour").locator(".band")).toHaveCount(1);
  expect(await download(page, "CSV")).toHaveLength(1 + 26 * 96);

  await page.getByLabel("Range").selectOption("custom");
  await page.getByLabel("Since").fill("2025-01-10T00:00");
  await page.getByLabel("Until").fill("2025-01-11T00:00");
  await page.getByRole("button", { name: "Apply" }).click();
  await expect(plot(page, "power: 96 readings")).toBeVisible();
  await page.reload();
  await expect(plot(page, "power: 96 readings")).toBeVisible();
  expect((await download(page, "Excel"))[1]).toMatch(/^2025-01-09 23:00:00,power,/);

  await open(page, `/tree${container}?since=2025-01-11&until=2025-01-10`);
  await expect(page.getByRole("alert")).toHaveText("The range must start before it ends.");
  await open(page, `/tree${container}?until=2024-01-01`);
  await expect(page.getByText("There are no readings for this series and range.")).toBeVisible();
});

test("daily consumption follows local days across a daylight-saving change", async ({ page }) => {
  const container = await createContainer("flat", "water");
  // The counter grows by 2 every hour. In Berlin, March 30 has 23 hours.
  const start = Date.parse("2025-03-28T22:00Z") / 1000;
  const hours = Array.from({ length: 72 }, (_, hour) => [
    { n: "counter", u: "l", t: start + hour * 3600, v: 500 + 2 * hour },
    { n: "usage", u: "l", t: start + hour * 3600, v: 0.1 },
  ]);
  await store(container, hours.flat());
  await open(page, `/tree${container}?name=counter&since=2025-03-29&interval=day&summary=increase`);
  const bars = plot(page, "counter: Increase per day").locator(".column");
  await expect(bars).toHaveCount(3);
  const column = (name: string) => rowsOf(page, "Summaries").locator(`[data-name="${name}"]`);
  await expect(column("Time")).toHaveText(["2025-03-31", "2025-03-30", "2025-03-29"]);
  await expect(column("Increase")).toHaveText(["48", "46", "48"]);
  await bars.nth(1).hover({ force: true });
  await expect(page.locator("figcaption")).toHaveText(/46 l\s*2025-03-30/);
  const [header, ...days] = await download(page, "CSV");
  expect(header).toContain("increase");
  expect(days).toHaveLength(3);

  await page.getByLabel("Summary", { exact: true }).selectOption("consumption");
  // The last reading is at 23:00.
  await expect(column("Consumption")).toHaveText(["46", "46", "48"]);
  await expect(column("Estimated")).toHaveText(["yes", "", ""]);

  await page.getByLabel("Series").selectOption({ label: "usage (l)" });
  await page.getByLabel("Summary", { exact: true }).selectOption("sum");
  await expect(column("Sum")).toHaveText(["2.4", "2.3", "2.4"]);
  await page.getByLabel("Interval").selectOption("month");
  await expect(column("Time")).toHaveText(["2025-03"]);
  await expect(column("Sum")).toHaveText(["7.1"]);
});

test("numbers in text are plotted, and counts say when they leave out series", async ({ page }) => {
  const water = await createContainer("texts", "water");
  await store(water, [1, 2, 3].map(hour => ({ time: `2026-01-05T0${hour}:00:00Z`, m3: `617.${hour}` })));
  await open(page, `/tree${water}`);
  await expect(plot(page, "m3: 3 readings")).toBeVisible();

  const wide = await createContainer("wide", "meters");
  await store(wide, Array.from({ length: 1200 }, (_, index) => ({ n: `s${index}`, t: 1767607200, v: index })));
  await open(page, `/tree${wide}`);
  await expect(page.getByText("of at least 1,000 numeric series")).toBeVisible();
  await expect(page.getByRole("heading", { name: "More than 1,000 readings" })).toBeVisible();
});

test("new content appears live, and the table keeps digits and text as they were sent", async ({ page }) => {
  const container = await createContainer("lab", "samples");
  await open(page, `/tree${container}`);
  await expect(page.getByText("No values yet.")).toBeVisible();
  const image = { contentInstance: { content: { contentType: "image/png", binaryContent: btoa("\x89PNG\xff") } } };
  expect(await send("POST", `${container}/contentInstances`, image, "/m2m")).toBe(201);
  await expect(page.getByRole("status")).toHaveText("5 B of image/png");
  await expect(rowsOf(page, "Latest instances")).toContainText(["image/png"]);

  await store(container, '{"a": 21.50, "b": 9007199254740993, "<i>c</i>": "<b>1.0</b>"}');
  await expect(rowsOf(page, "Readings")).toHaveCount(3);
  await store(container, "82.726318", "text/plain");
  await expect(page.getByRole("status")).toHaveText("82.73");
  const values = rowsOf(page, "Readings").locator('[data-name="Value"]');
  await expect.poll(async () => (await values.allTextContents()).sort()).toEqual(["21.50", "82.726318", "9007199254740993", "<b>1.0</b>"]);
  await page.getByLabel("Series").selectOption({ label: "(no name)" });
  await expect(values).toHaveText(["82.726318"]);
  await page.getByLabel("Series").selectOption({ label: "<i>c</i>" });
  await expect(page.getByText("These readings are not numbers")).toBeVisible();
});

test("an incomplete response is an error, not a shorter plot or file", async ({ page }) => {
  const container = await createContainer("shed", "electricity");
  await store(container, household("2025-01-06T00:00Z", "2025-01-07T00:00Z"));
  let ending = '\n{"error":"ServiceUnavailable: no leader"}\n';
  await page.route(/\/readings\?.*(every=1h|format=csv)/, async route => {
    const response = await route.fetch();
    const start = (await response.text()).split("\n").slice(0, 5).join("\n");
    await route.fulfill({ contentType: response.headers()["content-type"], body: start + ending });
  });
  let downloads = 0;
  page.on("download", () => {
    downloads += 1;
  });
  await open(page, `/tree${container}`);
  await page.getByRole("button", { name: "Download CSV" }).click();
  await expect(page.getByRole("alert")).toContainText("the response is incomplete: ServiceUnavailable: no leader");
  await page.getByLabel("Interval").selectOption("hour");
  await expect(page.locator(".plot")).toHaveCount(0);
  await expect(page.getByRole("alert")).toContainText("the response is incomplete: ServiceUnavailable: no leader");
  ending = "";
  await page.getByLabel("Range").selectOption("1d");
  await expect(page.getByRole("alert")).toContainText("the response is incomplete: it is not valid JSON");
  await expect(page.locator(".plot")).toHaveCount(0);
  expect(downloads).toBe(0);
  await page.unrouteAll({ behavior: "wait" });

  // Request routing cannot break a connection after the headers, so the body fails inside the page.
  await page.evaluate(() => {
    const original = window.fetch;
    const broken = () => new Response(new ReadableStream({ pull: stream => stream.error(new TypeError("network error")) }));
    window.fetch = async (url, init) => (String(url).includes("every=1h") ? broken() : original(url, init));
  });
  await page.getByLabel("Range").selectOption("7d");
  await expect(page.getByRole("alert")).toContainText("the response is incomplete: the connection was aborted");
});

test("the measurements of an export come before its identifiers", async ({ page }) => {
  const container = await createContainer("export", "meter");
  await store(container, [0.25, 0.5].map((usage, hour) => ({ time: `2025-01-05T0${hour}:00:00Z`, account: 4711, usage })));
  await open(page, `/tree${container}`);
  await expect(page.locator(".newest")).toContainText("usage");
  await expect(page.locator(".plots").getByRole("img").first()).toHaveAccessibleName(/^usage/);
  await open(page, "/applications?find=export");
  await expect(rowsOf(page, "Applications")).toContainText("meter: usage");
});

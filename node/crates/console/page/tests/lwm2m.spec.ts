import { open, pictures } from "./look";
import { CHANGED, CONTENT, CREATED, DELETED, LINKS, NOT_ALLOWED, type Reply, SENML_JSON, TLV, register } from "./lwm2m-device";
import { expect, test } from "./sign-in";

const DESCRIPTION = { code: CONTENT, format: SENML_JSON, payload: '[{"n":"/3/0/0","vs":"ACME"}]' };

test("an LwM2M device shows its registration, and why a command failed or is pending", async ({ page }) => {
  const device = register("ep=meter-7&lwm2m=1.1&lt=7200&Q", "</1/0>,</3/0>", ({ line }) => (line === "GET /3/0" ? DESCRIPTION : { code: NOT_ALLOWED }));

  await open(page, "/devices/m2m/scls/meter-7");
  const main = page.getByRole("main");
  await expect(main.getByText("ACME")).toBeVisible({ timeout: 15_000 });
  await expect(main).toContainText("1.1, registered as meter-7");
  await expect(main).toContainText(`from 127.0.0.1:${device.socket.address().port}`);
  await expect(main).toContainText("(queue mode)");
  page.on("dialog", dialog => dialog.accept());
  const restart = page.getByRole("button", { name: "Restart" });
  const commands = page.getByRole("table", { name: "Commands" });
  await restart.click();
  await expect(commands).toContainText("the device rejected POST /3/0/4", { timeout: 15_000 });
  await pictures(page, "device-lwm2m");

  device.deregister();
  await expect(main).toContainText("not registered", { timeout: 15_000 });
  await restart.click();
  await expect(commands).toContainText("Waiting for the device's next message.");
  device.socket.close();
});

test("the resources and readings of an LwM2M device have names and units, and every operation can be run", async ({ page }) => {
  test.slow();
  const volume = "\xc4\x01\x44\x9a\x50\x00";
  const replies: Record<string, Reply> = {
    "GET /3/0": DESCRIPTION,
    "GET /3424/0": { code: CONTENT, format: TLV, payload: `${volume}\xc8\x03\x08<b>x</b>` },
    "GET /3424/0/1": { code: CONTENT, format: TLV, payload: volume },
    "DISCOVER /3424": { code: CONTENT, format: LINKS, payload: "</3424/0/1>;pmin=60" },
    "PUT /3424/0/1?pmin=60": { code: CHANGED },
    "PUT /3424/0/3": { code: CHANGED },
    "POST /3424/0/2": { code: CHANGED },
    "POST /3424": { code: CREATED },
    "DELETE /3424/1": { code: DELETED },
  };
  const device = register("ep=water-1&lwm2m=1.1", "</3/0>,</3424/0>,</33000/0>", ({ line }) => replies[line] ?? { code: NOT_ALLOWED });
  page.on("dialog", dialog => dialog.accept());
  await open(page, "/devices/m2m/scls/water-1");
  const section = page.getByRole("region", { name: "LwM2M resources" });
  const commands = page.getByRole("table", { name: "Commands" });
  const run = async (operation: string, path: string, details?: string) => {
    await section.getByLabel("Operation").selectOption(operation);
    await section.getByLabel("Path").fill(path);
    if (details) await section.locator("textarea").fill(details);
    await section.getByRole("button", { name: "Run" }).click();
  };
  await section.getByLabel("Object").selectOption("/33000/0");
  await expect(section).toContainText("This object has no definition");
  await section.getByLabel("Object").selectOption({ label: "/3424/0 Water meter" });
  await run("write", "/3424/0", "0123");
  await expect(section.getByRole("alert")).toContainText("name=value");

  const operations: Parameters<typeof run>[] = [
    ["read", "/3424/0"],
    ["discover", "/3424"],
    ["attributes", "/3424/0/1", "pmin=60"],
    ["observe", "/3424/0/1"],
    ["cancel", "/3424/0/1"],
    ["execute", "/3424/0/2"],
    ["create", "/3424/1", "3=cold"],
    ["delete", "/3424/1"],
    ["write", "/3424/0", "3=0123"],
  ];
  for (const operation of operations) {
    await run(...operation);
    await expect(commands.getByRole("link", { name: operation[0] })).toBeVisible();
  }
  await expect(commands.getByText("done")).toHaveCount(operations.length);
  expect(device.received.map(({ line }) => line)).toEqual(expect.arrayContaining(Object.keys(replies)));
  expect(device.received).toContainEqual({ line: "PUT /3424/0/3", payload: expect.stringContaining("0123") });
  await expect(section.getByRole("row", { name: "/3424/0/1 Cumulated water volume 1234.5 m3" })).toBeVisible();
  await expect(section).toContainText("<b>x</b>");
  await expect(commands).toContainText("Type of meter: <b>x</b>");
  await expect(commands).toContainText("</3424/0/1>;pmin=60");
  await pictures(page, "device-lwm2m-resources");

  await open(page, "/tree/m2m/scls/water-1/containers/object3424");
  await expect(page.getByRole("row", { name: "r1 Cumulated water volume 1234.5 m3" }).first()).toBeVisible();
  await pictures(page, "readings-lwm2m");
  device.socket.close();
});

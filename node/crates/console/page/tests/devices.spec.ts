/** Managed devices and campaigns. There is no real device, so the tests inject device reports into the responses. */
import type { Page } from "@playwright/test";
import type { WakeFailure } from "../src/api";
import { send } from "./cluster";
import { open, pictures } from "./look";
import { expect, test } from "./sign-in";

const SCL = "/m2m";

async function made(path: string, body: unknown) {
  expect(await send("POST", path, body, SCL), path).toBe(201);
}

/** Registers an SCL that need not be reachable. Links must be unique. */
const registered = (sclId: string) =>
  made("/m2m/scls", { scl: { sclId, link: `${process.env.SILENT}/${sclId}`, mgmtProtocolType: "BBF_TR069", sclType: "GSCL" } });

/** Creates the resources that an edge writes when a device connects for the first time. */
async function device(name: string, commands: object = { reboot: "REBOOT", reset: "RESET", download: "DOWNLOAD" }) {
  const at = `/m2m/scls/${name}/mgmtObjs`;
  await registered(name);
  const described = { manufacturer: "ACME", model: "M5", deviceType: "Router", deviceLabel: "A1-0007", firmwareVersion: "1.0", hardwareVersion: "B" };
  await made(at, { etsiDeviceInfo: { id: "deviceInfo", moID: "Device.DeviceInfo.", originalMO: "Device.DeviceInfo.", ...described } });
  for (const [id, cmdType] of Object.entries(commands)) {
    await made(at, { mgmtCmd: { id, cmdType, execEnable: `${at}/${id}/execEnable` } });
  }
  return at;
}

/** Marks a command's executions as finished in the responses to the page. */
async function ended(page: Page, command: string, results: Record<string, string>) {
  await page.route(`**/scl${command}/execInstances/*`, async route => {
    const answer = await (await route.fetch()).json();
    const execResultItem = Object.entries(results).map(([name, value]) => ({ name, value }));
    Object.assign(answer.execInstance, { execStatus: "FINISHED", execResult: { execResultItem } });
    await route.fulfill({ json: answer });
  });
}

test("a device is restarted and updated, and a failure shows its reason", async ({ page }) => {
  const at = await device("box-7");
  let wake_failures: WakeFailure[] = [];
  await page.route("**/api/edges", async route => {
    const { edges } = await (await route.fetch()).json();
    await route.fulfill({ json: { edges: [{ ...edges[0], wake_failures }] } });
  });
  const commands = page.getByRole("table", { name: "Commands" });
  await open(page, "/tree/m2m/scls/box-7");
  await page.getByRole("link", { name: "Device", exact: true }).click();
  await expect(page.getByText("ACME")).toBeVisible();
  await expect(page.getByText("Commands are delivered when the device next connects")).toBeVisible();

  page.once("dialog", dialog => dialog.accept());
  await page.getByRole("button", { name: "Restart" }).click();
  await expect(commands.getByRole("row", { name: /reboot/ })).toContainText("The device cannot be woken");
  const download = async (url: string) => {
    await page.getByLabel("Firmware URL").fill(url);
    await page.getByRole("button", { name: "Download" }).click();
  };
  await download("http://files.example.com/firmware-2.0");
  await expect(commands.getByRole("row", { name: /download/ })).toHaveCount(1);
  await download("http://files.example.com/firmware-2.1");
  await expect(commands.getByRole("row", { name: /download/ }).first()).toContainText("Waiting for an earlier transfer to finish.");
  expect(await send("PUT", "/m2m/scls/box-7/remTriggerAddr", { remTriggerAddr: `${process.env.SILENT}/wake` }, SCL)).toBe(200);
  await expect(commands.getByRole("row", { name: /reboot/ })).toContainText("A connection request was sent.");
  wake_failures = [{ device: "box-7", at_ms: Date.now(), why: "the device rejected the credentials" }];
  await expect(page.getByText("the device rejected the credentials")).toBeVisible();
  await expect(commands.getByRole("row", { name: /reboot/ })).toContainText("The wake-up failed.");
  await commands.getByRole("row", { name: /reboot/ }).getByRole("button", { name: "Cancel" }).click();
  await expect(commands.getByRole("row", { name: /reboot/ })).toContainText("canceling");

  await ended(page, `${at}/download`, { faultCode: "9016", faultString: "404 Not Found", sentTime: new Date().toISOString() });
  await expect(commands.getByRole("row", { name: /download/ }).first()).toContainText("the device cannot access the file on the file server 9016 404 Not Found");
  await pictures(page, "device");
  await page.unrouteAll({ behavior: "wait" });
});

test("an scl that is not a managed device shows a notice", async ({ page }) => {
  await registered("plain");
  await open(page, "/devices");
  await page.getByRole("link", { name: "plain" }).click();
  await expect(page.getByText("This is not a managed device")).toBeVisible();
  await expect(page.getByRole("button", { name: "Restart" })).toHaveCount(0);
});

test("a campaign is paused and resumed, and names the devices that failed", async ({ page }) => {
  await device("box-8");
  await device("bare", {});
  await made("/m2m/groups", { group: { id: "gateways", memberType: "SCL", members: { reference: ["/m2m/scls/box-8", "/m2m/scls/bare"] } } });
  await open(page, "/devices");
  await page.getByRole("link", { name: "New campaign" }).click();
  const body = page.getByLabel("Body");
  await body.fill((await body.inputValue()).replace("1 10 100", "100"));
  await page.getByRole("button", { name: "Send" }).click();
  await expect(page.getByRole("region", { name: "Response" })).toContainText("201 Created");
  await open(page, "/devices");
  await page.getByRole("table", { name: "Campaigns" }).getByRole("link", { name: "firmware-2" }).click();

  const status = page.getByRole("status");
  await expect(page.getByRole("img", { name: "2 devices: 0 succeeded, 1 failed, 1 running" })).toBeVisible();
  await expect(page.getByRole("table", { name: "Recent failures" }).getByRole("row", { name: /bare/ })).toContainText("the device has no such command");
  await page.getByRole("button", { name: "Pause" }).click();
  await expect(status).toContainText("Paused: no more devices will receive the command.");
  await expect(page.getByRole("img", { name: "2 devices: 0 succeeded, 1 failed, 0 running" })).toBeVisible();
  await expect(page.getByText("url=http://files.example.com/firmware-2.0")).toBeVisible();
  await page.getByRole("button", { name: "Resume" }).click();
  await expect(status).not.toContainText("Paused");
});

test("a large campaign shows its progress and why it stopped", async ({ page }) => {
  const elements = (texts: object) => Object.fromEntries(Object.entries(texts).map(([name, text]) => [`{urn:banyan:campaign}${name}`, text]));
  const told = async (texts: object) => {
    const json = { parameters: { id: "progress", lastModifiedTime: new Date().toISOString(), ...elements(texts) } };
    await page.route("**/firmware-3/progress", route => route.fulfill({ json }));
  };
  const wished = {
    group: "/m2m/groups/routers",
    command: "download",
    argument: "url=http://files.example.com/firmware-3.0",
    stages: "1 10 100",
    window: "01:00-05:00",
  };
  await made("/m2m/scls/mgmtObjs", { mgmtObj: { id: "firmware-3", moID: "campaign", searchStrings: { searchString: ["banyan:campaign"] }, ...elements(wished) } });
  const status = page.getByRole("status");
  await open(page, "/devices/m2m/scls/mgmtObjs/firmware-3");
  await expect(status).toContainText("Stuck: /m2m/groups/routers is not a group that the campaign's creator may read.");

  const failure = ["/m2m/scls/box-19: 9015 timeout", "/m2m/scls/box-4: 9002 outcome unknown: the device did not report it in time"];
  const numbers = { devices: "12000", begun: "1200", succeeded: "1103", failed: "2", failure };
  await told(numbers);
  await expect(status).toContainText("The next stage starts when the first 1,200 devices have finished. The command is only sent during 01:00-05:00 UTC.");
  await expect(page.getByRole("row", { name: /box-19/ })).toContainText("the device cannot reach the file server");
  await pictures(page, "campaign");
  await told({ ...numbers, begun: "12000", succeeded: "11990", unreached: "8", end: "finished" });
  await expect(status).toContainText("Incomplete: 11,990 of 12,000 devices succeeded. Start another campaign for the 8 devices that it did not reach.");
  await told({ ...numbers, failed: "97", end: "stopped" });
  await expect(status).toContainText("Stopped: 97 of 1,200 devices failed.");
  await expect(page.getByRole("button", { name: "Resume" })).toHaveCount(0);
  await open(page, "/devices");
  await expect(page.getByRole("table", { name: "Campaigns" }).getByRole("row", { name: /firmware-3/ })).toContainText("stopped");
  await pictures(page, "devices");
  await page.unrouteAll({ behavior: "wait" });
});

test("a read-only user sees no command buttons", async ({ page }) => {
  await device("box-9");
  await page.route("**/api/session", async route => {
    const answer = await route.fetch();
    await route.fulfill({ response: answer, json: { ...(await answer.json()), read_only: true } });
  });
  await page.reload();
  await open(page, "/devices/m2m/scls/box-9");
  await expect(page.getByText("No commands yet.")).toBeVisible();
  await expect(page.getByRole("main").getByRole("button", { name: /Restart|Download/ })).toHaveCount(0);
  await page.unrouteAll({ behavior: "wait" });
});

/** The device registry. The tests share one cluster, so each finds its own devices by a label or by their names. */
import { once } from "node:events";
import { connect } from "node:net";
import type { Page } from "@playwright/test";
import { send } from "./cluster";
import { open, pictures } from "./look";
import { expect, test } from "./own-cluster";

// One worker runs all tests of this file, so that only one cluster starts.
test.describe.configure({ mode: "default" });

const SCL = "/m2m";
const PASSWORD = "a long way home";
const MARKUP = "<img src=x onerror=alert(1)>";

async function accepted(method: string, path: string, body?: unknown) {
  expect(await send(method, path, body, SCL), `${method} ${path}`).toBeLessThan(300);
}

/** Imports a CSV file whose first column is the name. Every device gets a password. */
function imported(protocol: string, [header, ...lines]: string[]) {
  const file = [`${header},password`, ...lines.map(line => `${line},${PASSWORD}`)];
  // A new cluster may still be electing its leaders, and an import can be repeated.
  return expect(() => accepted("POST", `/m2m/devices?protocol=${protocol}`, file.join("\n"))).toPass({ timeout: 40_000 });
}

const [CONNECT, PUBLISH, SUBSCRIBE, DISCONNECT] = [0x10, 0x32, 0x82, 0xe0];
const text = (value: string) => [0, value.length, ...Buffer.from(value)];
/** The body must be under 128 bytes. */
const packet = (type: number, body: number[]) => Buffer.from([type, body.length, ...body]);

/** Connects as an MQTT 3.1.1 device. */
async function logIn(name: string) {
  const socket = connect(Number(process.env.MQTT), "127.0.0.1");
  socket.write(packet(CONNECT, [...text("MQTT"), 4, 0xc2, 0, 60, ...text(name), ...text(name), ...text(PASSWORD)]));
  expect([...(await once(socket, "data"))[0]], "CONNACK").toEqual([0x20, 2, 0, 0]);
  return socket;
}

/** Connects, publishes on the topic `reported` with QoS 1, and disconnects. */
async function report(name: string, values: object) {
  const socket = await logIn(name);
  socket.write(packet(PUBLISH, [...text("reported"), 0, 1, ...Buffer.from(JSON.stringify(values))]));
  await once(socket, "data");
  socket.end(packet(DISCONNECT, []));
}

async function search(page: Page, text: string) {
  await page.getByLabel("Find devices").fill(text);
  await page.getByLabel("Find devices").press("Enter");
}

const rows = (page: Page) => page.getByRole("table", { name: "Devices" }).locator("tbody tr");

test("the fleet is counted, filtered, searched and paged", async ({ page }) => {
  await imported("tr069", ["name,site,region", ...Array.from({ length: 27 }, (_, number) => `router-${number},harbor,north`)]);
  await imported("mqtt", ["name,site,region", "plug-1,harbor,south east", "plug-2,harbor,south east", `plug-3,harbor,${MARKUP}`]);
  await report("plug-1", { model: "P1", firmware: "2.0 beta" });
  await report("plug-3", { model: "P1", firmware: MARKUP });
  await accepted("POST", "/m2m/devices/router-3/block");
  await open(page, "/devices");
  await expect(rows(page)).toHaveCount(25);
  await search(page, "site=harbor");
  const total = page.getByRole("status");
  const firmware = page.getByRole("region", { name: "Devices by firmware" });
  await expect(total).toHaveText("30 matching devices");
  await expect(firmware.getByRole("link", { name: `${MARKUP} 1` })).toBeVisible();
  await pictures(page, "fleet");

  const names = () => rows(page).locator("td:first-child").allTextContents();
  const first = await names();
  await page.getByRole("button", { name: "Next" }).click();
  await expect(rows(page)).toHaveCount(5);
  expect(new Set([...first, ...(await names())]).size).toBe(30);
  await expect(page.getByRole("button", { name: "Next" })).toBeDisabled();
  await page.getByRole("button", { name: "Previous" }).click();
  await expect.poll(names).toEqual(first);

  const blocked = page.getByRole("region", { name: "Devices by state" }).getByRole("link", { name: "blocked 1" });
  await blocked.click();
  await expect.poll(names).toEqual(["router-3"]);
  await blocked.click();
  await firmware.getByRole("link", { name: "2.0 beta 1" }).click();
  await expect(page.getByLabel("Find devices")).toHaveValue('site=harbor firmware="2.0 beta"');
  await expect.poll(names).toEqual(["plug-1"]);
  await rows(page).getByRole("link", { name: "region=south east" }).click();
  await expect(total).toHaveText("2 matching devices");

  await search(page, "router-2 state!=blocked region=no*");
  await expect(total).toHaveText("8 matching devices");
  await search(page, 'plug- region!="south east"');
  await expect(rows(page)).toContainText([`region=${MARKUP}`]);
  await expect(page.getByRole("main").locator("img")).toHaveCount(0);
  await page.getByLabel("Inactive for").selectOption("24 hours");
  await expect(page.getByText("No device matches.")).toBeVisible();
  await search(page, "state=asleep");
  await expect(page.getByRole("alert")).toContainText("the state is one of online, offline, never-seen, blocked");
});

test("a device shows its values, desired state and changes, and is blocked and unblocked", async ({ page }) => {
  await imported("mqtt", ["name,kind,note", `lamp-1,lamp,${MARKUP}`]);
  await accepted("PUT", "/m2m/presets/lamps", { where: ["kind=lamp"], values: { interval: 60 } });
  await accepted("POST", "/m2m/devices/lamp-1/values", { color: "red" });
  await report("lamp-1", { model: MARKUP, interval: 60 });
  await accepted("POST", "/m2m/applications/lamp-1/containers", { container: { id: "power" } });
  await open(page, "/devices?find=lamp-");
  await page.getByRole("link", { name: "lamp-1" }).click();
  const main = page.getByRole("main");
  const desired = page.getByRole("table", { name: "Desired state" });
  const changes = page.getByRole("table", { name: "Changes" }).locator("tbody tr");
  await expect(main.getByRole("link", { name: `note=${MARKUP}` })).toBeVisible();
  await expect(main).toContainText(`Model${MARKUP}`);
  await expect(page.getByRole("table", { name: "Reported values" }).getByRole("row", { name: /interval/ })).toContainText("60");
  await expect(desired.getByRole("row", { name: /lamps/ })).toContainText("in sync");
  await expect(desired.getByRole("row", { name: /this device only/ })).toContainText(/pending.*color=red/);
  await expect(changes.last()).toContainText("device import");
  await expect(changes.first()).toContainText("/m2m/applications/lamp-1/containers/power");

  page.once("dialog", dialog => dialog.accept());
  await page.getByRole("button", { name: "Block", exact: true }).click();
  await expect(changes.first()).toContainText(/device block\s*dev console at/);
  await page.getByRole("button", { name: "Unblock" }).click();
  await expect(changes.first()).toContainText("device unblock");

  await page.route("**/scl/m2m/devices/lamp-1", async route => {
    const json = await (await route.fetch()).json();
    Object.assign(json.desired[0], { state: "rejected", fault: `9007 ${MARKUP}` });
    await route.fulfill({ json });
  });
  await expect(desired.getByRole("row", { name: /rejected/ })).toContainText(`9007 ${MARKUP}`);
  await expect(main.locator("img")).toHaveCount(0);
  await pictures(page, "device-mqtt");
  await page.unrouteAll({ behavior: "wait" });
});

test("a failing device shows the cause and the remedy, until it works again", async ({ page }) => {
  await imported("mqtt", ["name", "siren-1", "siren-2"]);
  await report("siren-1", [MARKUP]);
  await report("siren-2", {});
  await open(page, "/devices?find=siren- history:problem=*");
  await expect(rows(page)).toHaveCount(1);
  await page.getByRole("link", { name: "siren-1" }).click();
  const problems = page.getByRole("region", { name: "Problems" });
  await expect(problems).toContainText(/Message rejected.*the JSON is not an object.*must publish one JSON object/);
  await accepted("POST", "/m2m/devices/siren-1/block");
  await expect(() => expect(report("siren-1", {})).rejects.toThrow("CONNACK")).toPass();
  await expect(problems).toContainText(/Login rejected.*the device is blocked.*banyan ctl device unblock siren-1/);
  await expect(page.getByRole("table", { name: "History" }).getByRole("row", { name: /Connected/ })).toContainText("127.0.0.1");
  await pictures(page, "device-failing");

  await page.getByRole("button", { name: "Unblock" }).click();
  await expect(() => report("siren-1", {})).toPass();
  await expect(problems).not.toContainText("Login rejected");
});

test("the page of an MQTT device shows its open connection", async ({ page }) => {
  await imported("mqtt", ["name", "valve-1"]);
  const socket = await logIn("valve-1");
  socket.write(packet(SUBSCRIBE, [0, 1, ...text("cmnd/valve-1/#"), 1]));
  await once(socket, "data");
  await open(page, "/devices?find=valve-1");
  await page.getByRole("link", { name: "valve-1" }).click();
  await expect(page.getByRole("table", { name: "Connections" })).toContainText(/valve-1.*127\.0\.0\.1.*cmnd\/valve-1\/#.*0 of 100/);
  await expect(page.getByRole("main")).toContainText("The device has not sent a message yet.");
  await pictures(page, "device-connected");
  socket.end(packet(DISCONNECT, []));
  await expect(page.getByRole("main")).toContainText("No open MQTT connection");
});

test("a read-only user cannot block a device, whose name needs escaping", async ({ page }) => {
  await imported("tr069", ["name", "hub <b>&ü 100%"]);
  await page.route("**/api/session", async route => {
    const response = await route.fetch();
    await route.fulfill({ response, json: { ...(await response.json()), read_only: true } });
  });
  await page.reload();
  await open(page, "/devices?find=hub");
  await page.getByRole("link", { name: "hub <b>&ü 100%" }).click();
  await expect(page.getByRole("heading", { name: "hub <b>&ü 100%" })).toBeVisible();
  await expect(page.getByRole("table", { name: "Changes" })).toContainText("device import");
  await expect(page.getByRole("main")).toContainText("never seen");
  await expect(page.getByRole("button", { name: "Block" })).toHaveCount(0);
  await pictures(page, "device-never-seen");
  await page.unrouteAll({ behavior: "wait" });
});

test("the view explains incomplete states, and lists SCLs if the registry cannot be read", async ({ page }) => {
  await imported("tr069", ["name", "attic"]);
  const list = /\/scl\/m2m\/devices\?/;
  await page.route(list, async route => route.fulfill({ json: { ...(await (await route.fetch()).json()), incomplete: true } }));
  await open(page, "/devices");
  await expect(page.getByText("The states are incomplete")).toBeVisible();
  await open(page, "/devices?as=/m2m/applications/heating");
  await expect(page.getByText("only /m2m may read the device registry")).toBeVisible();

  const errorInfo = { statusCode: "STATUS_SERVICE_UNAVAILABLE", additionalInfo: "the device registry is not active until the upgrade of the cluster is finished" };
  await page.route(/\/scl\/m2m\/devices[?/]/, route => route.fulfill({ status: 503, json: { errorInfo } }));
  await open(page, "/devices");
  await expect(page.getByText("Only SCLs are listed, because the device registry is not active")).toBeVisible();
  await page.getByRole("link", { name: "attic" }).click();
  await expect(page.getByText("No commands yet.")).toBeVisible();
  await expect(page.getByRole("alert")).toHaveCount(0);
  await page.unrouteAll({ behavior: "wait" });
});

test("a campaign links its selector to the matching devices", async ({ page }) => {
  await imported("tr069", ["name,street", "cpe-1,Mill Lane", "cpe-2,High Street"]);
  const texts = { where: ["street=Mill Lane", "name=cpe-*"], command: "reboot", state: "paused" };
  const elements = Object.fromEntries(Object.entries(texts).map(([name, text]) => [`{urn:banyan:campaign}${name}`, text]));
  await accepted("POST", "/m2m/scls/mgmtObjs", { mgmtObj: { id: "mill-lane", moID: "campaign", searchStrings: { searchString: ["banyan:campaign"] }, ...elements } });
  await open(page, "/devices/m2m/scls/mgmtObjs/mill-lane");
  await expect(page.getByText("100 % of the selected devices")).toBeVisible();
  await page.getByRole("link", { name: 'street="Mill Lane" name=cpe-*' }).click();
  await expect(rows(page)).toContainText(["cpe-1"]);
  await expect(rows(page)).toHaveCount(1);
  await page.goBack();
  await page.getByRole("link", { name: "List the pending devices" }).click();
  await page.getByRole("link", { name: "cpe-1" }).click();
  await expect(page.getByRole("table", { name: "Campaigns" })).toContainText(/mill-lane\s*pending/);
});

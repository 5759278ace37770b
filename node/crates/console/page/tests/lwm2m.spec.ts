/** A fake LwM2M device that registers over CoAP, reports ACME as its manufacturer, and rejects all other requests. */
import { createSocket } from "node:dgram";
import { open, pictures } from "./look";
import { expect, test } from "./sign-in";

const [CONFIRMABLE, ACKNOWLEDGEMENT, RESET] = [0x40, 0x60, 0x70];
const [GET, POST, DELETE, CONTENT, NOT_ALLOWED] = [1, 2, 4, 0x45, 0x85];
const [URI_PATH, CONTENT_FORMAT, URI_QUERY, PAYLOAD] = [11, 12, 15, 0xff];
const SENML_JSON = 110;

/** Encodes an option of at most 12 bytes; `step` is the delta from the previous option number. */
const option = (step: number, text: string) => [(step << 4) | text.length, ...Buffer.from(text, "latin1")];
const payload = (text: string) => [PAYLOAD, ...Buffer.from(text)];

function reply(message: Buffer): number[] {
  const tokenLength = message.readUInt8(0) & 15;
  const [code, idAndToken, options] = [message.readUInt8(1), message.subarray(2, 4 + tokenLength), message.subarray(4 + tokenLength)];
  if (!code) return [RESET, 0, ...idAndToken];
  const isDescription = code === GET && options.equals(Buffer.from([...option(URI_PATH, "3"), ...option(0, "0")]));
  if (!isDescription) return [ACKNOWLEDGEMENT | tokenLength, NOT_ALLOWED, ...idAndToken];
  const format = option(CONTENT_FORMAT, String.fromCharCode(SENML_JSON));
  return [ACKNOWLEDGEMENT | tokenLength, CONTENT, ...idAndToken, ...format, ...payload('[{"n":"/3/0/0","vs":"ACME"}]')];
}

test("an LwM2M device shows its registration, and why a command failed or is pending", async ({ page }) => {
  const device = createSocket("udp4").bind(0, "127.0.0.1");
  const send = (octets: number[]) => device.send(Buffer.from(octets), Number(process.env.COAP), "127.0.0.1");
  device.on("message", message => (message.readUInt8(0) & 0xf0) === CONFIRMABLE && send(reply(message)));
  const query = [...option(URI_QUERY - URI_PATH, "ep=meter-7"), ...option(0, "lwm2m=1.1"), ...option(0, "lt=7200"), ...option(0, "Q")];
  send([CONFIRMABLE, POST, 0, 1, ...option(URI_PATH, "rd"), ...query, ...payload("</1/0>,</3/0>")]);

  await open(page, "/devices/m2m/scls/meter-7");
  const main = page.getByRole("main");
  await expect(main.getByText("ACME")).toBeVisible({ timeout: 15_000 });
  await expect(main).toContainText("1.1, registered as meter-7");
  await expect(main).toContainText(`from 127.0.0.1:${device.address().port}`);
  await expect(main).toContainText("(queue mode)");
  page.on("dialog", dialog => dialog.accept());
  const restart = page.getByRole("button", { name: "Restart" });
  const commands = page.getByRole("table", { name: "Commands" });
  await restart.click();
  await expect(commands).toContainText("the device rejected POST /3/0/4", { timeout: 15_000 });
  await pictures(page, "device-lwm2m");

  send([CONFIRMABLE, DELETE, 0, 2, ...option(URI_PATH, "rd"), ...option(0, "meter-7")]);
  await expect(main).toContainText("not registered", { timeout: 15_000 });
  await restart.click();
  await expect(commands).toContainText("Waiting for the device's next message.");
  device.close();
});

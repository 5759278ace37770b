/** Single sign-on. A small proxy adds the headers and connects from the trusted address. */
import { once } from "node:events";
import { createServer, request } from "node:http";
import type { AddressInfo } from "node:net";
import { TRUSTED, expect, test } from "./own-cluster";

const proxy = createServer();

test.afterAll(() => proxy.close().closeAllConnections());

test("only a trusted proxy names the user, whose groups decide the access", async ({ page, request: client }) => {
  const direct = `${process.env.SECOND_ADMIN}`;
  const identity = (user: string, groups: string) => ({ "x-forwarded-user": user, "x-forwarded-groups": groups });
  let current = identity("ada", "staff, operators");
  proxy.on("request", (incoming, outgoing) => {
    const options = { method: incoming.method, headers: { ...incoming.headers, ...current }, localAddress: TRUSTED };
    const forwarded = request(direct + incoming.url, options, response => response.pipe(outgoing.writeHead(response.statusCode ?? 502, response.headers)));
    incoming.pipe(forwarded.on("error", () => outgoing.destroy()));
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const proxied = `http://127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  const headers = { "X-Console": "1", From: "/m2m" };
  const add = (origin: string, name: string, claimed = {}) =>
    client.put(`${origin}/console/scl/m2m/devices/${name}`, { headers: { ...headers, ...claimed }, data: { protocol: "mqtt" } });

  await page.goto(`${proxied}/console/`);
  await expect(page.locator(".person")).toHaveText("ada");
  await expect(await add(proxied, "sensor-1")).toBeOK();
  const audit = await client.get(`${proxied}/console/scl/m2m/audit?device=sensor-1`, { headers });
  expect((await audit.json()).records).toMatchObject([{ actor: "ada", action: "device add" }]);

  current = identity("bob", "support");
  await page.reload();
  await expect(page.locator(".person")).toHaveText("bobread-only");
  await expect(await client.get(`${proxied}/console/scl/m2m/devices/sensor-1`, { headers })).toBeOK();
  expect((await add(proxied, "sensor-2")).status()).toBe(403);

  current = identity("eve", "staff");
  await page.reload();
  await expect(page.getByRole("alert")).toContainText("eve is in no group that may use the console");
  expect((await add(proxied, "sensor-2")).status()).toBe(403);

  expect((await add(direct, "sensor-2", identity("ada", "operators"))).status()).toBe(401);
  await page.setExtraHTTPHeaders(identity("ada", "operators"));
  await page.goto(`${direct}/console/`);
  await expect(page.getByRole("button", { name: "Sign in" })).toBeVisible();
});

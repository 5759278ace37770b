/** What the page makes of representations and texts, without a browser. */
import { expect, test } from "@playwright/test";
import { progress, stageEnd } from "../src/campaign";
import { fault } from "../src/command";
import { scale } from "../src/plot/axes";
import { children, curl, instance, local, parse, writable } from "../src/resource";

const scl = { id: "nscl", base: "/m2m", authorities: ["nscl.example.com"], uri: "https://nscl.example.com", open: false };

test("only addresses of this SCL lead into its tree", () => {
  expect(local("/m2m/applications", scl)).toBe("/m2m/applications");
  expect(local("http://nscl.example.com/m2m", scl)).toBe("/m2m");
  for (const other of ["/m2mx", "http://elsewhere.example.com/m2m", "meter", 7, undefined]) expect(local(other, scl)).toBeUndefined();
});

test("collections and members stand below a resource", () => {
  const json = `{"applications":{"applicationCollection":{"namedReference":[{"id":"a b","$t":"/m2m/applications/a%20b"}]},
    "subscriptionsReference":"/m2m/applications/subscriptions","accessRightID":"/m2m/accessRights/r"}}`;
  expect(children(parse(json), scl)).toEqual([
    { name: "subscriptions", path: "/m2m/applications/subscriptions", of: "" },
    { name: "a b", path: "/m2m/applications/a%20b", of: "application" },
  ]);
});

test("an instance has its text, however it was sent", () => {
  const read = (content: object) => instance({ id: "a", creationTime: "2026-01-01T00:00:01Z", contentSize: 2, content }).text;
  expect(read({ contentType: "text/plain", binaryContent: btoa("22") })).toBe("22");
  expect(read({ contentType: "text/plain", textContent: "21" })).toBe("21");
  expect(read({ contentType: "image/png", binaryContent: btoa("\xff\xfe") })).toBe(undefined);
});

test("a representation goes back without what the SCL writes", () => {
  const json = '{"container":{"id":"DATA","maxNrOfInstances":5,"creationTime":"t","contentInstancesReference":"/m2m/c"}}';
  expect(writable(parse(json))).toEqual({ container: { maxNrOfInstances: 5 } });
});

test("a shell reads of a request what was asked", () => {
  const asked = { method: "POST", path: "/m2m/containers", as: "/m2m", headers: { "Content-Type": "text/plain" }, body: "it's $HOME" };
  const proved = `curl -i -X POST \\
  https://nscl.example.com/m2m/containers \\
  -H "Authorization: Bearer $TOKEN" \\
  -H 'Content-Type: text/plain' \\
  --data-binary 'it'\\''s $HOME'`;
  expect(curl(asked, scl)).toBe(proved);
  expect(curl({ method: "GET", path: "/m2m?a=1&b=2", as: "/m2m" }, { ...scl, open: true })).toBe(`curl -i \\\n  'https://nscl.example.com/m2m?a=1&b=2' \\\n  -H 'From: /m2m'`);
});

test("an axis has round values around what it shows", () => {
  expect(scale(21.1, 22.9, 4)).toEqual([21, 21.5, 22, 22.5, 23]);
  expect(scale(0, 100, 4)).toEqual([0, 50, 100]);
  expect(scale(-3, 12, 4)).toEqual([-5, 0, 5, 10, 15]);
});

test("a stage ends where the SCL ends it", () => {
  const end = (devices: number, ended: number, stages: string) => stageEnd({ ...progress({}), devices, succeeded: ended }, stages);
  expect([0, 3, 4, 30, 31].map(ended => end(300, ended, "1 10 100"))).toEqual([3, 3, 30, 30, 300]);
  for (const all of ["", "100 %", "broken"]) expect(end(7, 2, all)).toBe(7);
});

test("a fault is told in plain words, and what the SCL says stays", () => {
  expect(fault("9015", "timeout")).toEqual({ words: "the device cannot reach the file server", code: "9015 timeout" });
  expect(fault("9899", "")).toEqual({ words: "the device reported a fault", code: "9899" });
  expect(fault("9001", "cancelled before it was sent")).toEqual({ words: "cancelled before it was sent", code: "9001" });
});

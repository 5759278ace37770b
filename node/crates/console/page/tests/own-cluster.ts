/**
 * A cluster for one worker, with a second edge that authenticates devices and accepts single sign-on. The edge of
 * `banyan dev` cannot do either: it is in open mode, where an MQTT client is not a device.
 */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { announced, freePort } from "./cluster";
import { test as base, expect } from "./sign-in";

/** The proxy's source address: a loopback address that other clients do not use. */
export const TRUSTED = "127.0.0.2";
const PEOPLE = `[proxy]
trusted_proxies = ["${TRUSTED}"]
user_header = "X-Forwarded-User"
groups_header = "X-Forwarded-Groups"
full_groups = ["operators"]
read_only_groups = ["support"]
`;
const GREETING = /sclBase {2}(\S+)\/m2m.*console {2}(\S+) {2}\(sign in as dev with (\w+)\).*BANYAN_NODE=([^;]+);/s;

/** Starts the processes, points the environment variables of `cluster.ts` at them, and stops them when `use` returns. */
async function withCluster(use: () => Promise<void>) {
  const directory = await mkdtemp(join(tmpdir(), "banyan-console-"));
  const children: ChildProcess[] = [];
  const start = (...options: string[]) => {
    const child = spawn(join(process.env.PROGRAMS ?? "", "banyan"), options, { cwd: directory, stdio: ["ignore", "pipe", "ignore"] });
    children.unshift(child);
    return child;
  };
  try {
    const [, SCL, CONSOLE, PASSWORD, node] = await announced(start("dev", "--listen", "127.0.0.1:0", "--mqtt", "127.0.0.1:0"), GREETING);
    const admin = `127.0.0.1:${await freePort()}`;
    const MQTT = await freePort();
    const settings = `plaintext_credentials = true\n[console]\npeople = "people.toml"\n[mqtt]\nlisten = "127.0.0.1:${MQTT}"\n`;
    await writeFile(join(directory, "people.toml"), PEOPLE);
    await writeFile(join(directory, "edge.toml"), settings);
    start("edge", "--config", "edge.toml", "--node", `${node}`, "--plaintext", "--listen", "127.0.0.1:0", "--admin", admin);
    await expect(async () => expect((await fetch(`http://${admin}/readyz`)).status).toBe(200)).toPass({ timeout: 30_000 });
    Object.assign(process.env, { SCL, CONSOLE, PASSWORD, MQTT, SECOND_ADMIN: `http://${admin}` });
    await use();
  } finally {
    for (const child of children) if (child.kill("SIGTERM")) await once(child, "exit");
    await rm(directory, { recursive: true, force: true });
  }
}

export const test = base.extend<object, { cluster: undefined }>({
  // biome-ignore lint/correctness/noEmptyPattern: Playwright requires a destructuring pattern.
  cluster: [({}, use) => withCluster(() => use(undefined)), { scope: "worker", auto: true, timeout: 90_000 }],
});

export { expect };

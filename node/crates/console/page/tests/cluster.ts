/** Three nodes, an edge and a gateway for the tests, with something to look at. */
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { type Server, createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";

const METER = "/m2m/applications/meterReader";

export default async function () {
  const program = join(process.env.PROGRAMS!, "banyan");
  process.env.COAP = await freePort();
  const cluster = spawn(program, ["dev", "--listen", "127.0.0.1:0", "--coap", process.env.COAP], { stdio: ["ignore", "pipe", "ignore"] });
  const [, base, console, password] = await announced(cluster, /sclBase {2}(\S+)\/m2m[^]*console {2}(\S+) {2}\(sign in as dev with (\w+)\)/);
  Object.assign(process.env, { SCL: base, CONSOLE: console, PASSWORD: password });

  const taker = createServer((_, answer) => answer.writeHead(204).end());
  // Nobody else's port is tried: whoever is to be unreachable takes connections and ends them.
  const silent = createServer(asked => asked.socket.destroy());
  process.env.SILENT = await listening(silent);
  await furnish(await listening(taker), process.env.SILENT);
  return async () => {
    taker.close();
    silent.close();
    cluster.kill("SIGTERM");
    await new Promise(ended => cluster.once("exit", ended));
  };
}

async function listening(server: Server): Promise<string> {
  server.listen(0, "127.0.0.1");
  await once(server, "listening");
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

export async function freePort(): Promise<string> {
  const server = createServer();
  const { port } = new URL(await listening(server));
  await once(server.close(), "close");
  return port;
}

export function announced(cluster: ChildProcess, pattern: RegExp): Promise<RegExpExecArray> {
  return new Promise((resolve, reject) => {
    let said = "";
    cluster.stdout!.on("data", part => {
      said += part;
      const found = pattern.exec(said);
      if (found) resolve(found);
    });
    cluster.once("exit", code => reject(new Error(`banyan dev ended with ${code}: ${said}`)));
  });
}

/** Sends a request as anybody may to an SCL in open mode. */
export async function send(method: string, path: string, body?: unknown, as = METER, headers: Record<string, string> = {}): Promise<number> {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  const type = typeof body === "string" ? "text/plain" : "application/json";
  const answer = await fetch(process.env.SCL + path, { method, body: text, headers: { From: as, "Content-Type": type, ...headers } });
  await answer.arrayBuffer();
  return answer.status;
}

async function furnish(taker: string, silent: string) {
  const made = async (path: string, body: unknown, as?: string) => {
    const status = await send("POST", path, body, as);
    if (status !== 201) throw new Error(`POST ${path}: ${status}`);
  };
  await made("/m2m/applications", { application: { appId: "meterReader", searchStrings: { searchString: ["floor/3", "unit/celsius"] } } });
  for (const name of ["heating", "ventilation", "lighting", "lifts"]) {
    await made("/m2m/applications", { application: { appId: name } }, `/m2m/applications/${name}`);
  }
  await made(`${METER}/containers`, { container: { id: "DATA", maxNrOfInstances: 1000, searchStrings: { searchString: ["unit/celsius"] } } });
  await made(`${METER}/containers`, { container: { id: "climate", maxNrOfInstances: 1000 } });
  const values = `${METER}/containers/DATA/contentInstances`;
  await made(`${values}/subscriptions`, { subscription: { id: "dashboard", contact: `${taker}/notify` } });
  await made(`${values}/subscriptions`, { subscription: { id: "gone", contact: `${silent}/notify` } });
  for (let number = 0; number < 40; number += 1) {
    await made(values, (21 + 2 * Math.sin(number / 6) + Math.random() / 4).toFixed(2));
    const climate = { temperature: 21 + Math.sin(number / 9), humidity: 45 + 4 * Math.cos(number / 7) };
    await made(`${METER}/containers/climate/contentInstances`, { contentInstance: { content: { contentType: "application/json", textContent: JSON.stringify(climate) } } });
  }
}

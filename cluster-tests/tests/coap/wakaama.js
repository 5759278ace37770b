// Runs Wakaama, as the package node-red-contrib-lwm2m has it, without Node-RED: node wakaama.js NAME PORT [IDENTITY KEY]
// Prints what the server does to it. Each line of its input is a new temperature.
const { EventEmitter } = require("node:events");
const { createInterface } = require("node:readline");
const { setTimeout: pause } = require("node:timers/promises");
const [name, port, identity, key] = process.argv.slice(2);

let Client;
require("./.tools/node_modules/node-red-contrib-lwm2m")({
  _: (text) => text,
  settings: { get: () => "secret" },
  nodes: {
    getNode() {},
    registerType(type, kind) {
      Object.setPrototypeOf(kind.prototype, EventEmitter.prototype);
      if (type === "lwm2m client") Client = kind;
    },
    createNode(node) {
      EventEmitter.call(node);
      node.credentials = { pskIdentity: identity, presharedKey: key };
      for (const level of ["log", "warn", "error", "trace", "debug"]) node[level] = () => {};
    },
  },
});

const sensor = {
  5700: { type: "FLOAT", value: 21.5, acl: "RWD" },
  5750: { type: "STRING", value: "hall", acl: "RWD" },
  5605: { type: "FUNCTION", acl: "ED" },
};
// The package leaves the object Firmware Update to its user.
const firmware = {
  0: { type: "OPAQUE", acl: "W" },
  1: { type: "STRING", value: "", acl: "RW" },
  2: { type: "FUNCTION", acl: "E" },
  3: { type: "INTEGER", value: 0, acl: "RW" },
  5: { type: "INTEGER", value: 0, acl: "RW" },
  9: { type: "INTEGER", value: 2, acl: "R" },
};
const client = new Client({
  clientName: name,
  clientPort: "0",
  serverHost: "127.0.0.1",
  serverPort: port,
  enableDTLS: Boolean(identity),
  requestBootstrap: Boolean(process.env.BOOTSTRAP),
  lifetimeSec: 60,
  useIPv4: true,
  hideSensitiveInfo: true,
  objects: JSON.stringify({ 5: { 0: firmware }, 3303: { 0: sensor } }),
});
client.on("clientStateChanged", console.log).on("object-event", (event) => console.log(event.eventType, event.uri));
// Download and installation take time. A change during the server's next Read makes the package refuse that, and notify nothing.
const STEP_MS = 2000;
let image;
client.on("object-event", async ({ eventType, uri, value }) => {
  if (eventType === "updated" && ["/5/0/0", "/5/0/1"].includes(uri) && value.value?.length > 1) {
    image = value.value.toString();
    await pause(STEP_MS);
    await client.objectStore.write("/5/0/3", 2);
  } else if (eventType === "executed" && uri === "/5/0/2") {
    await pause(STEP_MS);
    console.log("installed", image);
    await client.objectStore.write("/5/0/5", 1);
    await client.objectStore.write("/5/0/3", 0);
  }
});
createInterface({ input: process.stdin })
  .on("line", (line) => client.objectStore.write("/3303/0/5700", Number(line)))
  .on("close", () => process.kill(process.pid, "SIGINT"));

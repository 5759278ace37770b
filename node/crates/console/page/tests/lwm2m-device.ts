/** A fake LwM2M device that registers over CoAP and records the requests that it receives. */
import { createSocket } from "node:dgram";

const [CONFIRMABLE, ACKNOWLEDGEMENT, RESET] = [0x40, 0x60, 0x70];
const METHODS = ["", "GET", "POST", "PUT", "DELETE"];
const [OBSERVE, LOCATION_PATH, URI_PATH, CONTENT_FORMAT, URI_QUERY, ACCEPT, PAYLOAD] = [6, 8, 11, 12, 15, 17, 0xff];
export const [CREATED, DELETED, CHANGED, CONTENT, NOT_ALLOWED] = [0x41, 0x42, 0x44, 0x45, 0x85];
export const [LINKS, SENML_JSON, TLV] = [40, 110, 11542];

/** Option values and payloads have one character per byte. */
type Option = [number: number, value: string];

export interface Request {
  /** For example `PUT /3/0?pmin=1`. The method of a Discover is `DISCOVER`. */
  line: string;
  payload: string;
}

export interface Reply {
  code: number;
  format?: number;
  payload?: string;
}

function encode(head: number[], options: Option[], { format, payload }: Omit<Reply, "code">): Buffer {
  const formats: Option[] = format ? [[CONTENT_FORMAT, String.fromCharCode(format >> 8, format & 255)]] : [];
  const sorted = [...options, ...formats].sort(([one], [other]) => one - other);
  const bytes = sorted.flatMap(([number, value], index) => {
    const delta = (number - (sorted[index - 1]?.[0] ?? 0)) << 4;
    return [...(value.length < 13 ? [delta | value.length] : [delta | 13, value.length - 13]), ...Buffer.from(value, "latin1")];
  });
  return Buffer.from([...head, ...bytes, ...(payload ? [PAYLOAD, ...Buffer.from(payload, "latin1")] : [])]);
}

function decode(message: Buffer) {
  let at = 4 + (message.readUInt8(0) & 15);
  const idAndToken = message.subarray(2, at);
  const next = () => message.readUInt8(at++);
  const extended = (nibble: number) => (nibble === 14 ? 269 + 256 * next() + next() : nibble === 13 ? 13 + next() : nibble);
  const options: Option[] = [];
  while (at < message.length && message[at] !== PAYLOAD) {
    const first = next();
    const number = (options.at(-1)?.[0] ?? 0) + extended(first >> 4);
    const length = extended(first & 15);
    options.push([number, message.toString("latin1", at, at + length)]);
    at += length;
  }
  const values = (wanted: number) => options.filter(([number]) => number === wanted).map(([, value]) => value);
  return { kind: message.readUInt8(0) & 0xf0, code: message.readUInt8(1), idAndToken, values, payload: message.toString("latin1", at + 1) };
}

export function register(query: string, links: string, respond: (request: Request) => Reply) {
  const socket = createSocket("udp4").bind(0, "127.0.0.1").unref();
  const send = (message: Buffer) => socket.send(message, Number(process.env.COAP), "127.0.0.1");
  const received: Request[] = [];
  let location: string[] = [];
  let id = 0;
  const request = (method: string, path: string[], parameters: string[], body: Omit<Reply, "code">) => {
    const options = [...path.map((one): Option => [URI_PATH, one]), ...parameters.map((one): Option => [URI_QUERY, one])];
    send(encode([CONFIRMABLE, METHODS.indexOf(method), 0, ++id], options, body));
  };
  socket.on("message", message => {
    const { kind, code, idAndToken, values, payload } = decode(message);
    if (code === CREATED) location = values(LOCATION_PATH);
    if (kind !== CONFIRMABLE) return;
    if (!code || code >= CREATED) return send(Buffer.from([code ? ACKNOWLEDGEMENT : RESET, 0, ...idAndToken.subarray(0, 2)]));
    const method = values(ACCEPT)[0] === String.fromCharCode(LINKS) ? "DISCOVER" : METHODS[code];
    const line = [`${method} /${values(URI_PATH).join("/")}`, values(URI_QUERY).join("&")].filter(Boolean).join("?");
    received.push({ line, payload });
    const reply = respond({ line, payload });
    const options: Option[] = reply.code === CONTENT && values(OBSERVE)[0] === "" ? [[OBSERVE, ""]] : [];
    send(encode([ACKNOWLEDGEMENT | (idAndToken.length - 2), reply.code, ...idAndToken], options, reply));
  });
  request("POST", ["rd"], query.split("&"), { payload: links });
  return { socket, received, deregister: () => request("DELETE", location, [], {}) };
}

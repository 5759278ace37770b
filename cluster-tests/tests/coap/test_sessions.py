"""DTLS sessions with OpenSSL's client: an SCL that uses its service connection key, and session termination."""

import json
import re

from aiocoap import GET, POST, Code, Message
from cluster import IDENTITY, KEY, ClusterTest, free_port, wait_for
from wire import Peer, message, s_client

NODE, ROOT_KEY = "0f" * 16, "a5" * 32
JSON = 50


class Sessions(ClusterTest):
    def service_connection(self, port):
        """Returns the identity and the key."""
        export = ("-keymatexport", "EXPORTER-ETSI-TC-M2M-Connection", "-keymatexportlen", "32")
        client = s_client(self, port, f"kmr/{NODE}/1@mas.example.com", ROOT_KEY, *export)
        client.stdin.write(b"POST /m2m/connection HTTP/1.1\r\nHost: nscl\r\nContent-Length: 0\r\n\r\n")
        output = bytearray()
        wait_for("the connection", lambda: output.extend(client.stdout.read() or b"") or b"</m2m:connectionParamSet>" in output)
        number, index, key = (re.search(before + rb"(\w+)", output)[1].decode() for before in (b"ConnectionId>", b"KmcIndex>", b"Keying material: "))
        return f"kmc/{int(number):016x}/{index}@nscl.example.com", key

    def test_an_scl_registers_and_its_session_closes_when_its_root_key_is_revoked(self):
        plain, sealed, transfer_key = (self.folder / name for name in ("plain", "sealed", "transfer"))
        plain.write_text(json.dumps({"node": NODE, "index": 1, "kmr": ROOT_KEY, "scl_id": "gw"}))
        transfer_key.write_text("3c" * 32)
        self.ctl("keys", "seal", plain, sealed, "--transfer-key", transfer_key)
        self.ctl("keys", "import", sealed, "--transfer-key", transfer_key)
        port = free_port()
        edge = self.another_edge(is_open=False, settings=f'mid.listen_psk = "127.0.0.1:{port}"')
        client = s_client(self, edge.coaps, *self.service_connection(port), "-dtls1_2", "-quiet")

        def exchange(request):
            client.stdin.write(request.encode())
            while (response := Message.decode(wait_for("a response", client.stdout.read))).token != request.token:
                pass
            return response

        scl = {"scl": {"sclId": "gw", "link": "http://gw.invalid/m2m", "mgmtProtocolType": "OMA_DM", "sclType": "GSCL"}}
        response = exchange(message(POST, "/m2m/scls", json.dumps(scl).encode(), content_format=JSON))
        self.assertEqual(response.code, Code.CREATED, response.payload)
        self.assertIn(b"gw.invalid", exchange(message(GET, "/m2m/scls/gw/link")).payload)
        self.assertEqual(exchange(message(GET, "/m2m/scls/gw?RequestingEntity=/m2m")).code, Code.FORBIDDEN)
        self.assertEqual(edge.sessions(), 1)
        self.ctl("keys", "revoke", NODE)
        wait_for("the end of the session", lambda: edge.sessions() == 0)

    def test_invalid_records_from_the_same_address_close_no_session(self):
        def record(body):
            return bytes.fromhex("17fefd 0001 000000000009") + len(body).to_bytes(2) + body

        def ping(client):
            client.stdin.write(bytes.fromhex("40000007"))
            self.assertEqual(wait_for("a Reset", client.stdout.read, 10), bytes.fromhex("70000007"))

        edge = self.another_edge()
        for options in (("-maxfraglen", "512", "-cipher", "PSK-AES128-GCM-SHA256"), ("-mtu", "256", "-cipher", "ALL:@SECLEVEL=0")):
            client = s_client(self, edge.coaps, IDENTITY, KEY.encode().hex(), "-dtls1_2", "-quiet", *options)
            ping(client)
            # The second record is too long for the first client, and its body looks like a short record.
            for datagram in (record(b"abc"), record(record(b"abc") + bytes(1_000))):
                Peer(self, edge.coaps).send(datagram)
                ping(client)

    def test_one_identity_cannot_evict_the_sessions_of_others(self):
        edge = self.another_edge(settings='coap.sessions_max = 4\ncoap.keys = [{ identity = "greedy", key_hex = "5a", entity = "/m2m/scls/a" }]')
        clients = []
        for login in [(IDENTITY, KEY.encode().hex())] + 5 * [("greedy", "5a")]:
            clients.append(s_client(self, edge.coaps, *login, "-dtls1_2", "-quiet"))
            clients[-1].stdin.write(bytes.fromhex("40000007"))
            wait_for("a Reset", clients[-1].stdout.read)
        self.assertEqual([client.wait(10) for client in clients[1:3]], [0, 0])
        self.assertIsNone(clients[0].poll())
        self.assertEqual(edge.sessions(), 4)


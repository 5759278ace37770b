"""An identity provider for the tests: signs tokens with PyJWT, and serves OpenID Connect discovery on the loopback.

Takes the files of its TLS certificate and key as arguments. Prints its URL, and then responds to each line of JSON on standard input
with one line.
"""

import json
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import jwt
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, rsa

GENERATORS = {
    "RS256": lambda: rsa.generate_private_key(65537, 2048),
    "ES256": lambda: ec.generate_private_key(ec.SECP256R1()),
    "EdDSA": ed25519.Ed25519PrivateKey.generate,
}
keys = {}
key_set = None


def key(kid, alg):
    """Returns a private key with its public JWK. The first use of an ID generates the key."""
    while kid not in keys:
        private = GENERATORS[alg]()
        public = json.loads(jwt.algorithms.get_default_algorithms()[alg].to_jwk(private.public_key()))
        # PyJWT 2.6 drops the leading zeros of a coordinate, which RFC 7518 forbids.
        if alg != "ES256" or len(public["x"]) == len(public["y"]) == 43:
            keys[kid] = private, {**public, "kid": kid, "alg": alg, "use": "sig"}
    return keys[kid]


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        documents = {"/.well-known/openid-configuration": {"issuer": url, "jwks_uri": url + "/keys"}, "/keys": key_set}
        if key_set is None or self.path not in documents:
            return self.send_error(503 if key_set is None else 404)
        body = json.dumps(documents[self.path]).encode()
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_):
        pass


server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain(*sys.argv[1:])
server.socket = context.wrap_socket(server.socket, server_side=True)
url = f"https://localhost:{server.server_port}"
threading.Thread(target=server.serve_forever, daemon=True).start()
print(url, flush=True)
for line in sys.stdin:
    match json.loads(line):
        case ["publish", published]:
            key_set = {"keys": [key(kid, alg)[1] for kid, alg in published]}
            print(json.dumps(key_set), flush=True)
        case ["fail"]:
            key_set = None
            print(flush=True)
        case ["sign", [kid, alg], claims]:
            secret = key(kid, alg)[0] if alg in GENERATORS else {"HS256": "s" * 32, "none": None}[alg]
            print(jwt.encode(claims, secret, alg, {"kid": kid, "typ": None}), flush=True)

"""Receives notifications on the loopback interface."""

import json
import threading
from collections import defaultdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        body = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        _, inbox, target = [*self.path.split("?")[0].split("/"), ""][:3]
        self.server.record(inbox, {"target": target, "ec": self.headers["X-M2M-EC"], "body": body})
        is_rejected = target == "rejecting"
        self.send_response(403 if is_rejected else 200)
        self.send_header("X-M2M-RSC", "4103" if is_rejected else "2000")
        self.send_header("X-M2M-RI", self.headers["X-M2M-RI"])
        self.send_header("X-M2M-RVI", self.headers["X-M2M-RVI"] or "3")
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


class Receiver(ThreadingHTTPServer):
    """Each case has its own inbox, the first path segment, so that late notifications cannot reach the next case."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.inboxes = defaultdict(list)
        self.arrival = threading.Condition()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    def url(self, inbox):
        return f"http://127.0.0.1:{self.server_port}/{inbox}"

    def record(self, inbox, notification):
        with self.arrival:
            self.inboxes[inbox].append(notification)
            self.arrival.notify_all()

    def wait_for(self, inbox, count, timeout):
        """Returns the notifications in the inbox once there are `count` of them, or after the timeout."""
        with self.arrival:
            self.arrival.wait_for(lambda: len(self.inboxes[inbox]) >= count, timeout)
            return list(self.inboxes[inbox])

    def handle_error(self, request, client_address):
        """Ignores the connection resets that occur when a server is stopped."""

"""Notifications: an HTTP server that receives them, and a channel for long polling."""

from __future__ import annotations

import json
import logging
from base64 import b64decode
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Lock, Thread
from typing import TYPE_CHECKING, Any
from urllib.parse import urlsplit

from banyan_client.connection import BanyanError, Connection
from banyan_client.instance import Instance, decode, decode_data

if TYPE_CHECKING:
    from typing_extensions import Self

# Longer than an edge keeps a poll open, which is 30 s by default.
POLL_TIMEOUT_S = 90
log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Notification:
    """A change to a subscribed resource.

    `status_code` is normally STATUS_OK. Any other value, such as STATUS_DELETED, means that the subscription has
    ended. `document` is the resource's JSON representation, and `instances` lists the contentInstances in it.
    """

    subscription: str
    status_code: str
    document: Any
    instances: list[Instance]


def read_notification(message: dict[str, Any]) -> Notification:
    # Other messages, such as a group's notifyCollection, are passed through unchanged.
    notify = message.get("notify", {})
    document = None if notify else message
    if representation := notify.get("representation"):
        document = decode_data(b64decode(representation["$t"]), representation["contentType"])
    listing = document.get("contentInstances") if isinstance(document, dict) else None
    instances = [decode(instance) for instance in listing["contentInstanceCollection"]["contentInstance"]] if listing else []
    return Notification(notify.get("subscriptionReference", ""), notify.get("statusCode", ""), document, instances)


class Listener:
    """An HTTP server on a background thread that calls `handle` for each notification, one at a time.

    If `handle` raises an exception, Banyan retries the notification later. `contact` is the URL to use in
    subscriptions. Set it if the SCL reaches this server under a name other than `host`.
    """

    def __init__(self, handle: Callable[[Notification], object], host: str = "127.0.0.1", port: int = 0, contact: str = "") -> None:
        lock = Lock()

        class Handler(BaseHTTPRequestHandler):
            # Closes idle connections.
            timeout = 30

            def do_POST(self) -> None:
                try:
                    message = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                    with lock:
                        handle(read_notification(message))
                    self.send_response(204)
                except Exception:
                    log.exception("failed to handle a notification; Banyan will retry it")
                    self.send_response(500)
                self.end_headers()

            def log_message(self, format: str, *args: object) -> None:
                log.debug(format, *args)

        self._server = ThreadingHTTPServer((host, port), Handler)
        self.contact = contact or f"http://{host}:{self._server.server_port}"
        Thread(target=self._server.serve_forever, name="banyan-listener", daemon=True).start()

    def close(self) -> None:
        self._server.shutdown()
        self._server.server_close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


class Channel:
    """A notificationChannel, for an application that cannot accept connections. Iterating over it polls forever."""

    def __init__(self, connection: Connection, attributes: dict[str, Any]) -> None:
        self._connection = connection
        self._path = urlsplit(attributes["channelData"]["longPollingURI"]).path
        self.contact: str = attributes["contactURI"]

    def poll(self) -> Notification | None:
        """Waits for the next notification. Returns None if the poll times out at the SCL or at a proxy."""
        try:
            return read_notification(self._connection.request("GET", self._path, timeout=POLL_TIMEOUT_S))
        except BanyanError as error:
            if error.status == 408 or (error.status == 504 and error.is_of_proxy):
                return None
            raise

    def __iter__(self) -> Iterator[Notification]:
        while True:
            if notification := self.poll():
                yield notification

"""Tests that an incomplete response to a query raises an error, against a server with a scripted response."""

import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from banyan_client import Application, BanyanError

START = b'[\n{"time":"2026-01-05T10:00:00Z","value":1},\n{"time":"2026-01-05T10:00:01.500Z","value":2}'
ERROR = b'\n{"error":"ServiceUnavailable: no leader"}\n'


@contextmanager
def responding(content, is_aborted):
    """Yields a container whose readings are `content`. An aborted response lacks its last chunk."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nConnection: close\r\n\r\n")
            self.wfile.write(b"%x\r\n%s\r\n%s" % (len(content), content, b"" if is_aborted else b"0\r\n\r\n"))

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, args=[0.01], daemon=True).start()
        try:
            with Application(f"http://127.0.0.1:{server.server_port}/m2m", "meter") as application:
                yield application.container("power")
        finally:
            server.shutdown()


@pytest.mark.parametrize(
    ("content", "is_aborted", "reason"),
    [
        (START + ERROR, True, "ServiceUnavailable: no leader"),
        (START + ERROR, False, "ServiceUnavailable: no leader"),
        (START, True, "aborted"),
        (START + b",\n", False, "ended early"),
        (START[:-5], False, "not valid JSON"),
    ],
)
def test_an_incomplete_response_raises_an_error(content, is_aborted, reason):
    with responding(content, is_aborted) as container:
        readings = container.readings()
        assert next(readings).value == 1
        with pytest.raises(BanyanError, match=f"incomplete.*{reason}"):
            list(readings)
        with pytest.raises(BanyanError, match=reason):
            container.frame()

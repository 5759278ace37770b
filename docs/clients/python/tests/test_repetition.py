"""Tests retries and errors against a server with scripted responses."""

import json
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

from banyan_client import Application, BanyanError

BUSY = (503, {"Retry-After": "1"}, {"errorInfo": {"statusCode": "STATUS_SERVICE_UNAVAILABLE", "additionalInfo": "no leader"}})
LATE = (408, {}, {"errorInfo": {"statusCode": "STATUS_REQUEST_TIMEOUT"}})
TAKEN = (409, {}, {"errorInfo": {"statusCode": "STATUS_CONFLICT"}})
GONE = (404, {}, {"errorInfo": {"statusCode": "STATUS_NOT_FOUND"}})
CREATED = (201, {}, {"application": {}})
# Errors from a proxy in front of the SCL that got no response.
BAD_GATEWAY, NO_BACKEND, PROXY_TIMEOUT = [(status, {}, "<html></html>") for status in (502, 503, 504)]
# The connection closes without a response.
BROKEN = None


@pytest.fixture
def server():
    """An HTTP server that sends the responses queued in `answers` and records the requests."""

    class Handler(BaseHTTPRequestHandler):
        def answer(self):
            self.rfile.read(int(self.headers.get("Content-Length", 0)))
            self.server.requests.append(self.command)
            if answer := self.server.answers.pop(0):
                status, headers, document = answer
                self.send_response(status)
                for name, value in headers.items():
                    self.send_header(name, value)
                self.end_headers()
                self.wfile.write(json.dumps(document).encode())

        do_GET = do_POST = do_DELETE = answer

        def log_message(self, *_):
            pass

    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.requests, server.answers = [], []
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield server
        server.shutdown()


def client(server, **options):
    return Application(f"http://127.0.0.1:{server.server_port}/m2m", "meter", **options)


@pytest.mark.parametrize(
    "answers",
    [
        [BUSY, CREATED],
        [BROKEN, CREATED],
        [BROKEN, TAKEN],
        [LATE, TAKEN],
        [BROKEN, BUSY, BROKEN, CREATED],
        [BAD_GATEWAY, NO_BACKEND, CREATED],
        [PROXY_TIMEOUT, TAKEN],
    ],
)
def test_a_named_resource_is_created_once_despite_retries(server, answers):
    server.answers += answers
    client(server).register()
    assert server.requests == ["POST"] * len(answers)


def test_a_group_stores_a_value_once_despite_retries(server):
    statuses = [{"id": "/m2m/containers/a", "statusCode": code, "resourceURI": ""} for code in ("STATUS_CONFLICT", "STATUS_CREATED")]
    server.answers += [CREATED, BROKEN, (200, {}, {"membersContentResponses": {"status": statuses}})]
    results = client(server).create_group("all", ["/m2m/containers/a"]).push(1)
    assert [result.status_code for result in results] == ["STATUS_CREATED"] * 2
    assert server.requests == ["POST"] * 3


@pytest.mark.parametrize("answers", [[BROKEN, GONE], [LATE, GONE], [BUSY, (204, {}, None)]])
def test_a_deletion_whose_response_was_lost_succeeds(server, answers):
    server.answers += answers
    client(server).deregister()
    assert server.requests == ["DELETE"] * 2


@pytest.mark.parametrize(("answer", "status"), [(BROKEN, 0), (LATE, 408), (NO_BACKEND, 503), (BAD_GATEWAY, 502)])
def test_a_request_that_is_not_idempotent_is_not_retried(server, answer, status):
    server.answers += [answer, CREATED]
    with pytest.raises(BanyanError) as error:
        client(server).request("POST", "/m2m/applications", {"application": {}})
    assert (error.value.status, server.requests) == (status, ["POST"])


def test_retries_stop_at_the_deadline(server):
    server.answers += [BUSY] * 9
    with pytest.raises(BanyanError, match="503: STATUS_SERVICE_UNAVAILABLE: no leader"):
        client(server, retry_for=1.5).register()
    assert server.requests == ["POST"] * 2


POLLING = {"longPollingURI": "http://elsewhere.example/m2m/poll"}
CHANNEL = (200, {}, {"notificationChannel": {"contactURI": "http://elsewhere.example/m2m/contact", "channelData": POLLING}})


def test_a_poll_without_a_message_returns_none(server):
    server.answers += [CREATED, CHANNEL, LATE]
    assert client(server).create_channel().poll() is None


def test_a_poll_survives_a_proxy_with_a_shorter_timeout(server):
    ended = {"notify": {"subscriptionReference": "s", "statusCode": "STATUS_DELETED"}}
    server.answers += [CREATED, CHANNEL, PROXY_TIMEOUT, BAD_GATEWAY, (200, {}, ended)]
    assert next(iter(client(server).create_channel())).status_code == "STATUS_DELETED"
    # A proxy's timeout may be longer than `retry_for`.
    server.answers += [CREATED, CHANNEL, PROXY_TIMEOUT]
    assert client(server, retry_for=0).create_channel().poll() is None


def test_an_scl_error_or_a_redirect_raises_an_error(server):
    unreachable = {"errorInfo": {"statusCode": "STATUS_BAD_GATEWAY"}}
    server.answers += [(502, {}, unreachable), (302, {"Location": "/login"}, None), (200, {}, None)]
    for status in (502, 302):
        with pytest.raises(BanyanError) as error:
            client(server).deregister()
        assert error.value.status == status

"""HTTP requests from an application to an SCL: authentication, retries and errors."""

from __future__ import annotations

import logging
import time
from collections.abc import Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlsplit

import requests
from requests.auth import HTTPBasicAuth

if TYPE_CHECKING:
    from typing_extensions import Self

# Backoff between attempts, used when the SCL does not specify a delay.
PAUSE_MIN_S, PAUSE_MAX_S = 0.2, 5.0
log = logging.getLogger(__name__)


class BanyanError(Exception):
    """A failed request. If there was no response, `status` is 0 and `status_code` is empty."""

    def __init__(self, request: str, status: int = 0, status_code: str = "", additional_info: str = "") -> None:
        self.status, self.status_code, self.additional_info = status, status_code, additional_info
        super().__init__(": ".join(filter(None, [request, str(status or "no response"), status_code, additional_info])))

    @property
    def is_of_proxy(self) -> bool:
        """True if a proxy in front of the SCL got no response from it. The SCL's own errors have a `status_code`."""
        return self.status in (502, 503, 504) and not self.status_code


class Connection:
    """Sends requests on behalf of one application. Can be shared between threads."""

    def __init__(
        self,
        scl_base: str,
        name: str,
        *,
        token: str | None = None,
        basic: tuple[str, str] | None = None,
        certificate: tuple[str, str] | None = None,
        ca: str | None = None,
        timeout: float = 15,
        retry_for: float = 30,
    ) -> None:
        """`scl_base` is a URL such as http://127.0.0.1:8080/m2m.

        The application authenticates with a bearer `token`, with `basic` (user, password), or with a client
        `certificate` (PEM file, key file). `ca` is the CA file for verifying the server's certificate, if its issuer is
        not a public CA.

        `timeout` limits each attempt, and `retry_for` limits the time spent retrying after the first failure. Both are
        in seconds.
        """
        address = urlsplit(scl_base)
        if address.scheme not in ("http", "https") or not address.netloc or not address.path.strip("/"):
            raise ValueError(f"invalid scl_base {scl_base!r}; expected a URL such as http://127.0.0.1:8080/m2m")
        self.name = name
        self.scl_base = address.path.rstrip("/")
        self.path = f"{self.scl_base}/applications/{quote(name, safe='')}"
        self._origin = f"{address.scheme}://{address.netloc}"
        self._token, self._basic, self._ca = token, basic, ca
        self._timeout, self._retry_for = timeout, retry_for
        self._session = requests.Session()
        self._session.cert = certificate
        # Always set, because requests would otherwise send a password from ~/.netrc.
        self._session.auth = self._identify

    def _identify(self, request: requests.PreparedRequest) -> requests.PreparedRequest:
        request.headers["From"] = self.path
        if self._basic:
            user, password = self._basic
            HTTPBasicAuth(user.encode(), password.encode())(request)
        if self._token:
            request.headers["Authorization"] = f"Bearer {self._token}"
        return request

    def request(
        self,
        method: str,
        path: str,
        document: Mapping[str, Any] | None = None,
        *,
        query: Mapping[str, Any] | None = None,
        repeatable: bool | None = None,
        timeout: float | None = None,
        stream: bool = False,
        accept: str | None = None,
        body: bytes | None = None,
    ) -> Any:
        """Sends a request and returns its JSON response, or None if there is no body. With `stream`, returns the response.

        `body` is JSON that is already encoded, and replaces `document`. `accept` overrides the Accept header.

        A 503 or 429 with Retry-After means that nothing was executed, so any request is retried. After a connection
        failure, or a 408 in response to a write, only `repeatable` requests are retried: by default, all except POST.
        A 502, 503 or 504 from a proxy counts as a connection failure.
        """
        name = f"{method} {path}"
        repeatable = method != "POST" if repeatable is None else repeatable
        # XML Schema spells booleans in lower case.
        query = {key: str(value).lower() if isinstance(value, bool) else value for key, value in (query or {}).items()}
        headers = {"Accept": accept or ("text/event-stream" if stream else "application/json")}
        if body is not None:
            headers["Content-Type"] = "application/json"
        until, pause, uncertain = None, PAUSE_MIN_S, False
        while True:
            wait, pause = pause, min(2 * pause, PAUSE_MAX_S)
            try:
                response = self._session.request(
                    method,
                    self._origin + path,
                    data=body,
                    json=document,
                    params=query,
                    headers=headers,
                    stream=stream,
                    timeout=(self._timeout, timeout or self._timeout),
                    # Passed per request, because REQUESTS_CA_BUNDLE would override the session's setting.
                    verify=self._ca or True,
                    # A redirected POST would become a GET.
                    allow_redirects=False,
                )
            except (requests.ConnectionError, requests.Timeout, requests.exceptions.ChunkedEncodingError) as error:
                failure = BanyanError(name, additional_info=str(error))
                failure.__cause__ = error
                # A certificate error is permanent. Other TLS errors can be caused by a server restart.
                refused = isinstance(error, requests.exceptions.SSLError) and "CERTIFICATE" in str(error)
                again = uncertain = repeatable and not refused
            else:
                if response.status_code < 300:
                    return response if stream else _document(name, response)
                if uncertain and method == "DELETE" and response.status_code == 404:
                    return None
                failure = _failure(name, response)
                again = repeatable and (failure.is_of_proxy or (response.status_code == 408 and method != "GET"))
                uncertain = uncertain or again
                retry_after = response.headers.get("Retry-After", "")
                if response.status_code in (429, 503) and retry_after.isdecimal():
                    again, wait = True, float(retry_after)
            until = until or time.monotonic() + self._retry_for
            if not again or time.monotonic() + wait > until:
                raise failure
            log.info("retrying in %.1f s: %s", wait, failure)
            time.sleep(wait)

    def close(self) -> None:
        self._session.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()


def _document(name: str, response: requests.Response) -> Any:
    try:
        return response.json() if response.content else None
    except ValueError as error:
        raise BanyanError(name, response.status_code, additional_info="the response is not valid JSON") from error


def _failure(name: str, response: requests.Response) -> BanyanError:
    try:
        info = response.json()["errorInfo"]
        return BanyanError(name, response.status_code, info["statusCode"], info.get("additionalInfo", ""))
    except (ValueError, KeyError, TypeError):
        # The response comes from a proxy in front of the SCL.
        return BanyanError(name, response.status_code, additional_info=response.reason or "")

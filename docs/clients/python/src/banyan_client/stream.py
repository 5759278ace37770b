"""Live streams: contentInstances that an SCL sends as they arrive."""

import json
import logging
import time
from collections.abc import Iterator
from typing import Any

import requests

from banyan_client.connection import PAUSE_MIN_S, Connection

# The SCL sends a keep-alive comment after 15 s without a value. Three missed ones mean that the connection is broken.
SILENCE_MAX_S = 45
log = logging.getLogger(__name__)


def arrivals(connection: Connection, path: str, newest: int) -> Iterator[dict[str, Any]]:
    """Yields the last `newest` members of a contentInstances collection, then each new member, indefinitely.

    After a connection failure, the stream resumes after the last member received.
    """
    last = ""
    while True:
        query = {"lastEventId": last} if last else {"newest": newest or None}
        response = connection.request("GET", path, query=query, timeout=SILENCE_MAX_S, stream=True)
        try:
            with response:
                for line in response.iter_lines(chunk_size=None):
                    name, _, value = line.decode().partition(": ")
                    if name == "id":
                        last = value
                    elif name == "data" and value.startswith('{"contentInstance"'):
                        yield json.loads(value)["contentInstance"]
        except requests.RequestException as error:
            log.info("lost the stream from %s, reconnecting: %s", path, error)
        time.sleep(PAUSE_MIN_S)

"""Applications outside the cluster that write continuously and count failures. No acknowledged write may be lost."""

import json
import ssl
import threading
import time
from base64 import b64decode
from http.client import HTTPException, HTTPSConnection

TEXT, JSON = "text/plain", "application/json"


class Load:
    """Runs `number` applications, each on its own thread."""

    def __init__(self, number, host, roots, token):
        self.is_done = threading.Event()
        self.writers = [Writer(f"meter-{at}", host, roots, token) for at in range(number)]
        for writer in self.writers:
            writer.begin()
        self.threads = [threading.Thread(target=writer.work, args=(self.is_done,), daemon=True) for writer in self.writers]
        for thread in self.threads:
            thread.start()

    def written(self):
        """Returns the number of acknowledged writes for each application."""
        return [len(writer.written) for writer in self.writers]

    def goes_on(self):
        """Returns a predicate that is true once every application has written since this call."""
        before = self.written()
        return lambda: all(now > then for now, then in zip(self.written(), before))

    def failed(self):
        """Returns the failures, in no particular order."""
        return [failure for writer in self.writers for failure in writer.failed]

    def end(self):
        """Stops the writers, and returns the writes that were acknowledged but are not stored."""
        self.is_done.set()
        for thread in self.threads:
            thread.join()
        return [f"{writer.name}: {number}" for writer in self.writers for number in sorted(set(writer.written) - writer.stored())]


class Writer:
    def __init__(self, name, host, roots, token):
        self.name, self.written, self.failed = name, [], []
        self.connection = HTTPSConnection(host, timeout=10, context=ssl.create_default_context(cadata=roots))
        self.headers = {"Authorization": f"Bearer {token}"}
        self.containers = f"/m2m/applications/{name}/containers"
        self.instances = f"{self.containers}/power/contentInstances"

    def begin(self):
        self.ask("POST", "/m2m/applications", JSON, json.dumps({"application": {"appId": self.name}}))
        self.ask("POST", self.containers, JSON, json.dumps({"container": {"id": "power"}}))

    def work(self, is_done):
        number = 0
        while not is_done.wait(0.1):
            number += 1
            try:
                self.ask("POST", self.instances, TEXT, str(number))
                self.written.append(number)
            except (OSError, HTTPException) as error:
                # The write is not retried with the same number, because it may have been stored.
                self.failed.append(f"{time.strftime('%T')} {self.name}: {error!r}")
                self.connection.close()

    def stored(self):
        self.connection.close()
        found = json.loads(self.ask("GET", self.instances, JSON))["contentInstances"]["contentInstanceCollection"]
        return {int(b64decode(one["content"]["binaryContent"])) for one in found["contentInstance"]}

    def ask(self, method, path, media, body=None):
        kind = {"Content-Type": media} if body else {"Accept": media}
        self.connection.request(method, path, body, self.headers | kind)
        answer = self.connection.getresponse()
        text = answer.read()
        if answer.status not in (200, 201, 204):
            raise HTTPException(f"{answer.status} {text[:200]!r}")
        return text

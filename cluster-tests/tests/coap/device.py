"""A mock LwM2M 1.1 device that can change its source port."""

import contextlib
import json
import queue
import select
import threading

from aiocoap import CON, EMPTY, GET, NON, POST, RST, Code, Message
from wire import message, reply, udp_socket

SENML_JSON = 110
OBJECTS = b"</1/0>,</3/0>,</5/0>,</6/0>,</3303/0>,</3311>"


class Device:
    def __init__(self, test, name, port):
        self.sockets = test.enterContext(contextlib.ExitStack())
        self.name, self.server = name, ("127.0.0.1", port)
        self.values = {"/3/0/0": "Acme", "/3/0/1": "Meter", "/3/0/2": name, "/3/0/3": "1.0", "/3/0/9": 80, "/3/0/20": 0}
        self.values |= {"/5/0/3": 0, "/5/0/5": 0, "/5/0/9": 2, "/6/0/0": 48.5, "/6/0/1": 9.25, "/3303/0/5700": 21.5, "/3303/0/5750": "hall"}
        self.observations, self.requests = {}, []
        self.responses, self.acknowledgements = queue.Queue(), []
        self.is_on = True
        self.move()
        thread = threading.Thread(target=self.run)
        thread.start()
        test.addCleanup(thread.join)
        test.addCleanup(setattr, self, "is_on", False)

    def move(self):
        self.udp = udp_socket()
        self.sockets.enter_context(self.udp)

    def send(self, what):
        self.udp.sendto(what.encode(), self.server)

    def exchange(self, request):
        self.send(request)
        return self.responses.get(timeout=30)

    def register(self, objects=OBJECTS):
        response = self.exchange(message(POST, f"/rd?ep={self.name}&lt=86400&lwm2m=1.1", objects, content_format=40))
        self.location = "/".join(response.opt.location_path)
        return response.code

    def update(self):
        return self.exchange(message(POST, self.location)).code

    def change(self, path, value, mtype=NON):
        self.values[path] = value
        if path in self.observations:
            notification = message(Code.CONTENT, payload=self.senml(path), content_format=SENML_JSON, observe=len(self.requests) + 1)
            notification.token, notification.mtype = self.observations[path], mtype
            self.send(notification)

    def senml(self, path):
        below = {name: value for name, value in self.values.items() if f"{name}/".startswith(f"{path}/")}
        records = [{"n": name, "vs" if isinstance(value, str) else "v": value} for name, value in below.items()]
        return json.dumps(records).encode() if records else None

    def run(self):
        while self.is_on:
            for udp in select.select([self.udp], [], [], 0.02)[0]:
                received = Message.decode(udp.recv(2048))
                if received.code.is_request():
                    self.serve(received)
                elif received.mtype == CON:
                    self.send(reply(received, mtype=RST) if received.code == EMPTY else reply(received))
                elif received.code == EMPTY:
                    self.acknowledgements.append(received.mid)
                if received.code.is_response():
                    self.responses.put(received)

    def serve(self, request):
        path = "/" + "/".join(request.opt.uri_path)
        self.requests.append((request.code, path, request.payload))
        self.send(self.read(request, path) if request.code == GET else reply(request, Code.CHANGED))

    def read(self, request, path):
        whole = self.senml(path)
        if whole is None:
            return reply(request, Code.NOT_FOUND)
        response = reply(request, Code.CONTENT, whole, content_format=SENML_JSON)
        if request.opt.observe == 0:
            self.observations[path], response.opt.observe = request.token, 0
        return response

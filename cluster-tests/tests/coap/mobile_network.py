"""A relay between meters and edges: a lossy, slow radio, a carrier's NAT, and a load balancer."""

import asyncio
import random

from wire import udp_socket

LOSS = 0.1
# The share of a meter's datagrams that get a new port, even in the middle of an exchange.
REBINDING = 0.01
ADDRESSES = 9


class MobileNetwork:
    """Delays datagrams by `delay` seconds in each direction, with enough jitter to reorder them. An edge that is down is None."""

    def __init__(self, edges, delay):
        self.edges, self.delay = edges, delay
        self.used_ports = set()

    def carry(self, deliver, datagram):
        if random.random() >= LOSS:
            asyncio.get_running_loop().call_later(self.delay * random.uniform(0.9, 1.1), deliver, datagram)

    def edge_for(self, address):
        first = address % len(self.edges)
        return next(filter(None, self.edges[first:] + self.edges[:first]))

    def bind(self, address):
        """Returns a socket with an unused port: without DTLS, only its port identifies the sender of a Send."""
        while (udp := udp_socket(f"127.0.1.{address + 1}")).getsockname() in self.used_ports:
            udp.close()
        self.used_ports.add(udp.getsockname())
        return udp


class NatBinding:
    """The path of one meter's datagrams."""

    def __init__(self, network, number, is_secure, receive):
        self.network, self.address, self.is_secure, self.receive = network, number % ADDRESSES, is_secure, receive
        self.udp, self.is_closed = None, False

    def transmit(self, datagram):
        self.network.carry(self.forward, datagram)

    def forward(self, datagram):
        if self.is_closed:
            return
        if not self.udp or random.random() < REBINDING:
            self.expire()
            self.udp = self.network.bind(self.address)
            asyncio.get_running_loop().add_reader(self.udp, lambda: self.network.carry(self.receive, self.udp.recv(2048)))
        edge = self.network.edge_for(self.address)
        self.udp.sendto(datagram, ("127.0.0.1", edge.coaps if self.is_secure else edge.coap))

    def expire(self):
        if self.udp:
            asyncio.get_running_loop().remove_reader(self.udp)
            self.udp.close()
            self.udp = None

    def close(self):
        self.is_closed = True
        self.expire()

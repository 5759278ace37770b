"""Measures DTLS sessions behind one IP address: cluster-tests/tests/coap/check measure_dtls"""

import os
import random
import time
from pathlib import Path

import test_dtls
from cluster import KEY, OWNER, ClusterTest, Edge
from dtls_client import CONTEXT, OPENSSL, DtlsClient
from wire import udp_socket

WARM_UP, SAMPLES, PEM = 100, 100, 1


class Meter:
    """A session that gets a new port whenever it wakes up."""

    def __init__(self, identity: str, port: int) -> None:
        self.server = ("127.0.0.1", port)
        with udp_socket() as self.udp:
            self.udp.settimeout(30)
            self.client = DtlsClient(identity, lambda datagram: self.udp.sendto(datagram, self.server))
            while not self.client.is_open():
                self.client.read(self.udp.recv(2_048))
            self.ping()

    def ping(self) -> None:
        self.client.write(test_dtls.PING)
        while self.client.read(self.udp.recv(2_048)) != [test_dtls.RESET]:
            pass

    def wake_up(self) -> None:
        with udp_socket() as self.udp:
            self.udp.settimeout(30)
            self.ping()


def cpu_ms(edge: Edge) -> float:
    return sum(int((task / "schedstat").read_text().split()[0]) for task in Path(f"/proc/{edge.process.pid}/task").iterdir()) / 1e6


def connect(edge: Edge, count: int) -> list[Meter]:
    def kibibytes() -> float:
        return int(Path(f"/proc/{edge.process.pid}/statm").read_text().split()[1]) * os.sysconf("SC_PAGE_SIZE") / 1_024

    meters = [Meter(f"m{number}", edge.coaps) for number in range(WARM_UP)]
    before = kibibytes()
    meters += [Meter(f"m{number}", edge.coaps) for number in range(WARM_UP, count)]
    print(f"{edge.sessions()} sessions: {(kibibytes() - before) / (edge.sessions() - WARM_UP):.1f} KiB each")
    return meters


class Costs(ClusterTest):
    def test_pre_shared_keys(self) -> None:
        for count in (1_000, 10_000):
            keys = ",".join(f'{{ identity = "m{number}", key = "{KEY}", entity = "{OWNER}" }}' for number in range(count))
            edge = self.another_edge(settings=f"limits.handshakes_per_second = 0\ncoap.keys = [{keys}]")
            meters = connect(edge, count)
            for order, sample in (("the same", meters[:SAMPLES]), ("random", random.sample(meters[SAMPLES:], SAMPLES))):
                before = cpu_ms(edge)
                for meter in sample:
                    meter.wake_up()
                print(f"new ports in {order} order: {(cpu_ms(edge) - before) / SAMPLES:.2f} ms of CPU each")
            before, start = cpu_ms(edge), time.monotonic()
            with udp_socket() as udp:
                for _ in range(2_000):
                    udp.sendto(bytes.fromhex("17fefd 0001 000000000002 0020") + os.urandom(32), ("127.0.0.1", edge.coaps))
                    time.sleep(0.002)
            print(f"undecryptable records: {(cpu_ms(edge) - before) / 1_000 / (time.monotonic() - start):.0%} of a core")
            edge.kill()

    def test_certificates(self) -> None:
        authority = test_dtls.Authority(self.folder / "authority")
        _, certificate, _, key = authority.issue("meter")
        OPENSSL.SSL_CTX_use_certificate_file(CONTEXT, certificate.encode(), PEM)
        OPENSSL.SSL_CTX_use_PrivateKey_file(CONTEXT, key.encode(), PEM)
        OPENSSL.SSL_CTX_set_cipher_list(CONTEXT, b"ECDHE-ECDSA-AES128-CCM8:@SECLEVEL=0")
        self.addCleanup(OPENSSL.SSL_CTX_set_cipher_list, CONTEXT, b"PSK-AES128-CCM8:@SECLEVEL=0")
        print("with certificates, ", end="")
        connect(self.another_edge(False, f'{authority.settings}credentials = [{{ certificate = "meter", entity = "{OWNER}" }}]'), 1_000)

"""Tests the chart on a real Kubernetes cluster: `python -m k8s PROGRAMS [STEP...]`, in private mount and PID namespaces (`run`).

Installs a release with the production profile under the `restricted` Pod Security level. Each step then performs an operator task or
injects a fault while applications write. If no steps are named, runs `steps.EACH_TIME`.
"""

import ctypes
import subprocess
import sys
import time
from contextlib import contextmanager
from pathlib import Path

from . import image, previous_release, steps
from .cluster import RUN, TOOLS, Cluster
from .load import Load

HERE = Path(__file__).parent
WRITERS = 6
NEW_NETWORK = 0x40000000


def main(programs, *names):
    is_upgrade = names == ("previous-release",)
    if is_upgrade:
        previous_release.check_prerequisites()
    elif unknown := set(names) - {*steps.EACH_TIME, *steps.BY_NAME}:
        sys.exit(f"unknown step: {', '.join(unknown)}; expected previous-release alone, or some of {', '.join(steps.EACH_TIME + steps.BY_NAME)}")
    began = time.monotonic()

    @contextmanager
    def phase(name):
        before, start = (len(load.failed()), sum(load.written())) if load else (0, 0), time.monotonic()
        yield
        line = f"{time.monotonic() - began:5.0f} s  {name}, {time.monotonic() - start:.0f} s"
        if load:
            line += f": {sum(load.written()) - before[1]} writes, {len(load.failed()) - before[0]} failed"
        print(line, flush=True)

    load = None
    with phase("images"):
        make_images(Path(programs))
        if is_upgrade:
            previous_release.make_images(RUN / "images")
    with phase("Kubernetes"):
        subprocess.run(["mount", "-t", "tmpfs", "run", "/run"], check=True)
        with open(RUN / "up.log", "w") as log:
            subprocess.run([HERE / "up", "3"], check=True, stdout=log, stderr=subprocess.STDOUT)
    if is_upgrade:
        cluster = previous_release.PreviousRelease()
        chosen = previous_release.Fleet(cluster, Path(programs)).steps()
    else:
        cluster = Cluster()
        chosen = [getattr(steps, name.replace("-", "_")) for name in names or steps.EACH_TIME]
    with phase("helm install"):
        cluster.install()
    with phase("helm test"):
        cluster.helm("test", "banyan", "--logs")
    enter("out", cluster.address())
    load = Load(WRITERS, steps.HOST, cluster.secret("https", "ca.crt"), cluster.secret("credentials", "token"))
    for step in chosen:
        with phase(step.__doc__.splitlines()[0]):
            step(cluster)
            cluster.until("all applications write", load.goes_on())
    lost = load.end()
    print(*load.failed()[:20], sep="\n")
    print(f"{sum(load.written())} writes were acknowledged, {len(load.failed())} failed, {len(lost)} were lost")
    load = None
    with phase("helm uninstall"):
        cluster.uninstall()
    return lost


def make_images(programs):
    folder = RUN / "images"
    folder.mkdir()
    for program in ("banyan", "banyan-edge"):
        image.of_program(programs / program, steps.VERSION, folder)
    # The process that holds a pod's namespaces.
    image.write("banyan/pause:1", TOOLS / "deb" / "bin", folder, ["/busybox", "sleep", "2147483647"])


def enter(host, address):
    """Moves this process and its future threads to another host, where the edges' host name resolves."""
    hosts = RUN / "hosts"
    hosts.write_text(f"127.0.0.1 localhost\n{address} {steps.HOST}\n")
    subprocess.run(["mount", "--bind", hosts, "/etc/hosts"], check=True)
    with open(f"/run/netns/{host}") as network:
        assert ctypes.CDLL(None).setns(network.fileno(), NEW_NETWORK) == 0


if sys.argv[1:]:
    sys.exit(1 if main(*sys.argv[1:]) else 0)

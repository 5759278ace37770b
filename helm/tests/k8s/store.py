"""An S3 server for the steps that need a backup: SeaweedFS, in the control plane's network namespace."""

import functools
import os
import subprocess

from .cluster import RUN

ADDRESS = "10.200.0.1"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": "backup", "AWS_SECRET_ACCESS_KEY": "only-for-tests"}
SECRET = ["create", "secret", "generic", "backups", *(f"--from-literal={name}={value}" for name, value in CREDENTIALS.items())]


@functools.cache
def start(cluster):
    """Starts the server with the bucket `backups`, and returns the Helm option for it."""
    directory = RUN / "store"
    directory.mkdir()
    inside = ["nsenter", "--net=/run/netns/cp", "--"]
    options = ["-dir=.", "-ip=127.0.0.1", "-master.peers=none", "-master.telemetry=false", "-volume.max=100", "-volume.port=9340"]
    options += ["-s3", f"-s3.ip.bind={ADDRESS}", "-s3.port=9000", "-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"]
    with open(RUN / "store.log", "w") as log:
        subprocess.Popen([*inside, "weed", "-logtostderr", "server", *options], cwd=directory, env=os.environ | CREDENTIALS, stdout=log, stderr=log)
    # The filer needs no signature, and creates the bucket with its first file.
    create = [*inside, "curl", "-sf", "--noproxy", "*", "-XPUT", "-d1", "http://127.0.0.1:8888/buckets/backups/ready"]
    cluster.until("the bucket exists", lambda: subprocess.run(create, capture_output=True, check=False).returncode == 0)
    cluster.kubectl(*SECRET)
    return f"--set=objectStore.endpoint=http://{ADDRESS}:9000,objectStore.region=us-east-1,objectStore.secret=backups"

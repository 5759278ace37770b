"""Builds container images without a container engine."""

import hashlib
import io
import json
import subprocess
import tarfile
from pathlib import Path

ROOT = Path(__file__).parents[3]


def of_program(program, tag, folder):
    """Builds the image for a binary, with the contents that `deploy/assemble` produces."""
    stripped = folder / program.name
    subprocess.run(["strip", "--strip-debug", "-o", stripped, program], check=True)
    # Placeholders for the files that a release ships next to its binaries. No pod reads them.
    for kind in ("cdx.json", "licenses"):
        Path(f"{stripped}.{kind}").touch()
    root = folder / f"{program.name}-root"
    subprocess.run([ROOT / "deploy" / "assemble", stripped, root], check=True, stdout=subprocess.DEVNULL)
    write(f"{program.name}:{tag}", root, folder)


def write(name, root, folder, command=()):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as layer:
        layer.add(root, arcname=".")
    content = packed.getvalue()
    settings = {
        "architecture": "amd64",
        "os": "linux",
        "config": {"Entrypoint": list(command), "User": "65532:65532", "Env": ["PATH=/usr/bin:/bin"]},
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(content).hexdigest()}"]},
    }
    files = {
        "config.json": json.dumps(settings).encode(),
        "layer.tar": content,
        "manifest.json": json.dumps([{"Config": "config.json", "RepoTags": [name], "Layers": ["layer.tar"]}]).encode(),
    }
    with tarfile.open(folder / f"{name.replace('/', '-').replace(':', '-')}.tar", "w") as archive:
        for path, data in files.items():
            about = tarfile.TarInfo(path)
            about.size = len(data)
            archive.addfile(about, io.BytesIO(data))

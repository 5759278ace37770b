"""Gives each claim a directory that every machine can mount, like a network disk. Volumes can grow and are deleted with their claim."""

import shutil

from .api import CORE, RUN, all_of, ask, patch


def volumes():
    known = {one["metadata"]["name"]: one for one in all_of(f"{CORE}/persistentvolumes")}
    for claim in all_of(f"{CORE}/persistentvolumeclaims"):
        about, spec = claim["metadata"], claim["spec"]
        name, size = f"volume-{about['uid']}", spec["resources"]["requests"]["storage"]
        if spec.get("storageClassName") != "folders":
            continue
        if name not in known:
            folder = RUN / "volumes" / name
            folder.mkdir(parents=True)
            ask("POST", f"{CORE}/persistentvolumes", {
                "metadata": {"name": name},
                "spec": {
                    "capacity": {"storage": size},
                    "accessModes": spec["accessModes"],
                    "storageClassName": "folders",
                    "persistentVolumeReclaimPolicy": "Delete",
                    "claimRef": {"kind": "PersistentVolumeClaim", "namespace": about["namespace"], "name": about["name"], "uid": about["uid"]},
                    "local": {"path": str(folder)},
                    "nodeAffinity": {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}},
                },
            })
        elif known[name]["spec"]["capacity"]["storage"] != size:
            patch(f"{CORE}/persistentvolumes/{name}", {"spec": {"capacity": {"storage": size}}})
            path = f"{CORE}/namespaces/{about['namespace']}/persistentvolumeclaims/{about['name']}/status"
            patch(path, {"status": {"capacity": {"storage": size}}})
    for name, volume in known.items():
        if volume["status"].get("phase") in ("Released", "Failed") and volume["spec"].get("storageClassName") == "folders":
            shutil.rmtree(volume["spec"]["local"]["path"], ignore_errors=True)
            ask("DELETE", f"{CORE}/persistentvolumes/{name}")

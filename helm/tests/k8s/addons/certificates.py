"""Issues Secrets for cert-manager Certificates, and reissues one when the Secret or its `renewed` annotation is removed."""

import re
import subprocess
import time
from base64 import b64decode, b64encode

from .api import CORE, RUN, all_of, ask, patch

CERTIFICATES = "/apis/cert-manager.io/v1"


def openssl(*words, text=None):
    return subprocess.run(["openssl", *words], input=text, text=True, capture_output=True, check=True).stdout


def certificates():
    for one in all_of(f"{CERTIFICATES}/certificates"):
        about, spec = one["metadata"], one["spec"]
        namespace = f"{CORE}/namespaces/{about['namespace']}/secrets"
        there = ask("GET", f"{namespace}/{spec['secretName']}")
        if "renewed" in there.get("metadata", {}).get("annotations", {}):
            continue
        group = f"{CERTIFICATES}/namespaces/{about['namespace']}"
        issuer = ask("GET", f"{group}/issuers/{spec['issuerRef']['name']}")
        signed_by = {}
        if ca := issuer["spec"].get("ca"):
            signed_by = ask("GET", f"{namespace}/{ca['secretName']}").get("data")
            if not signed_by:
                continue
        folder = RUN / "certificates"
        folder.mkdir(exist_ok=True)
        for name in signed_by:
            (folder / f"ca-{name}").write_bytes(b64decode(signed_by[name]))
        days = str(max(1, int(re.match(r"(\d+)h", spec.get("duration", "2160h"))[1]) // 24))
        names = ",".join(f"DNS:{name}" for name in spec.get("dnsNames", []))
        extensions = ["-addext", f"subjectAltName={names}"] if names else []
        extensions += ["-addext", f"basicConstraints=critical,CA:{'TRUE' if spec.get('isCA') else 'FALSE'}"]
        signer = ["-CA", folder / "ca-tls.crt", "-CAkey", folder / "ca-tls.key"] if signed_by else []
        openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", days, "-subj",
                f"/CN={spec.get('commonName', '')}" if spec.get("commonName") else "/", "-keyout", folder / "key", "-out", folder / "crt",
                *extensions, *signer)
        made = {"tls.key": (folder / "key").read_bytes(), "tls.crt": (folder / "crt").read_bytes()}
        data = {name: b64encode(content).decode() for name, content in made.items()}
        data["ca.crt"] = signed_by["ca.crt"] if signed_by else data["tls.crt"]
        told = {"annotations": {"renewed": time.strftime("%FT%TZ", time.gmtime())}, "labels": spec.get("secretTemplate", {}).get("labels", {})}
        secret = {"metadata": {"name": spec["secretName"], **told},
                  "type": "kubernetes.io/tls", "data": data}
        if there:
            patch(f"{namespace}/{spec['secretName']}", secret)
        else:
            ask("POST", namespace, secret)

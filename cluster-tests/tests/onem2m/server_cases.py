"""Generates the cases for the types that only the CSE creates: CSEBase, request and flexContainerInstance."""

from case import ADMIN, BASE, Case, Request
from fixtures import AE, OWNER_AE, address_of, container, lineage, on
from standard import attributes_of

REQUEST = "<ri of request>"


def server_cases(kinds):
    history = [request.but(release="4") for request in lineage(kinds["cod:binSh"], kinds, fcied=True)]
    subjects = {
        "cb": ("m2m:cb", attributes_of("CSEBase"), [], Request("retrieve", BASE, originator=ADMIN, release="4")),
        "req": ("m2m:req", attributes_of("request"), [OWNER_AE, container(AE, "cnt").but(query="rt=1")], Request("retrieve", REQUEST)),
        "fci": ("cod:binSh", ("lbl", "et", "st", "cs", "org", "state"), history, on(history[-1], "retrieve", to=f"{address_of(history[-1])}/la")),
    }
    for name, (element, attributes, setup, retrieve) in subjects.items():
        yield Case(f"server {name} retrieve", setup, [retrieve])
        yield Case(f"server {name} delete", setup, [retrieve.but(operation="delete")], name == "cb")
        for attribute in attributes:
            yield Case(f"server {name} update {attribute}", setup, [retrieve.but(operation="update", body={element: {attribute: None}})], True)

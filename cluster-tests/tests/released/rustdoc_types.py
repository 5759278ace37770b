"""Prints the types and generic parameters in rustdoc's JSON as Rust source, under their public paths."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any

Json = dict[str, Any]

# rustdoc reports where a foreign item is defined, often in a private module. Each rule leads to its public path.
FOREIGN_PATHS = [
    (r"^(alloc|core)::", "std::"),
    (r"^std::collections::\w+::(?:\w+::)?(\w+)$", r"std::collections::\1"),
    (r"^std::(net|ops|future|iter|io|task|str|ffi|num|sync::atomic)::(?:[a-z_]+::)+(\w+)$", r"std::\1::\2"),
    (r"^std::\w+::(Box|Option|String|Vec|Clone|Copy|Send|Sync|Sized|Default|From|Into|(?:Partial)?(?:Eq|Ord))$", r"\1"),
    (r"^std::result::", ""),
    (r"^toml::(de|ser)::error::", r"toml::\1::"),
    (r"^(csv|hyper|rcgen|serde_json)::(?:error|value|map)::", r"\1::"),
    (r"^serde_json::raw::", "serde_json::value::"),
    (r"^hyper_util::client::legacy::client::", "hyper_util::client::legacy::"),
    (r"^tracing_subscriber::filter::env::", "tracing_subscriber::"),
    (r"^(bytes|http|prost|zeroize)::(?:[a-z_]+::)+(?!Parts$)(\w+)$", r"\1::\2"),
    (r"^hyper::body::incoming::", "hyper::body::"),
    (r"^http_body::(?:[a-z_]+::)*", "hyper::body::"),
    (r"^http_body_util::(?:either|full|empty)::", "http_body_util::"),
    (r"^futures_core::(future|stream)::", r"futures_util::\1::"),
    (r"^tokio::(time|net|io|runtime)::(?:[a-z_]+::)+(\w+)$", r"tokio::\1::\2"),
    (r"^tokio::sync::mpsc::\w+::", "tokio::sync::mpsc::"),
    (r"^tokio::sync::notify::Notified", "tokio::sync::futures::Notified"),
    (r"^tokio::sync::(?:semaphore|notify)::", "tokio::sync::"),
    (r"^tokio_util::sync::cancellation_token::", "tokio_util::sync::"),
    (r"^tonic::(?:status|request|response)::", "tonic::"),
    (r"^tonic::transport::(?:[a-z_]+::)+(\w+)$", r"tonic::transport::\1"),
    (r"^rustls::(client|server)::\w+::", r"tokio_rustls::rustls::\1::"),
    (r"^rustls::error::", "tokio_rustls::rustls::"),
    (r"^rustls_pki_types::", "tokio_rustls::rustls::pki_types::"),
    (r"^serde_core::", "serde::"),
    (r"^clap_builder::(?:[a-z_]+::)+(\w+)$", r"clap::\1"),
]


class UnnameableError(Exception):
    """A type that the generated checks cannot name: it has no public path, or its crate is not a dependency."""


@dataclass
class Printer:
    """Prints the types of one crate."""

    # rustdoc's table of paths, by item id.
    paths: Json
    # The public path of each item of the workspace, by the path of its definition.
    public: dict[str, str]
    # Crates outside the workspace that the checks can use.
    foreign_crates: set[str]
    self_type: str = "Self"
    # In a `let`, the compiler infers what cannot be written there.
    infers: bool = False

    def item_path(self, item_id: int) -> str:
        defined = "::".join(self.paths.get(str(item_id), {}).get("path", ["unknown", "item"]))
        if defined in self.public:
            return self.public[defined]
        for pattern, replacement in FOREIGN_PATHS:
            defined = re.sub(pattern, replacement, defined)
        crate, is_qualified, _ = defined.partition("::")
        if is_qualified and crate not in self.foreign_crates:
            raise UnnameableError(defined)
        return defined

    def path(self, path: Json) -> str:
        return self.item_path(path["id"]) + self.arguments(path["args"])

    def arguments(self, arguments: Json | None) -> str:
        if not arguments:
            return ""
        if "parenthesized" in arguments:
            call = arguments["parenthesized"]
            return f"({self.types(call['inputs'])}){self.output(call['output'])}"
        listed = arguments["angle_bracketed"]
        parts = [self.argument(argument) for argument in listed["args"]]
        for constraint in listed["constraints"]:
            binding = constraint["binding"]
            if "equality" in binding:
                parts.append(f"{constraint['name']} = {self.type(binding['equality']['type'])}")
            else:
                parts.append(f"{constraint['name']}: {self.bounds(binding['constraint'])}")
        return f"<{', '.join(parts)}>" if parts else ""

    def argument(self, argument: Json) -> str:
        if "type" in argument:
            return self.type(argument["type"])
        return str(argument["lifetime"] if "lifetime" in argument else argument["const"]["expr"])

    def output(self, output: Json | None) -> str:
        return f" -> {self.type(output)}" if output else ""

    def types(self, types: list[Json]) -> str:
        return ", ".join(self.type(each) for each in types)

    def type(self, node: Json) -> str:
        try:
            return self.nameable_type(node)
        except UnnameableError:
            if self.infers:
                return "_"
            raise

    def nameable_type(self, node: Json) -> str:
        ((kind, inner),) = node.items()
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "primitive":
                return "!" if inner == "never" else str(inner)
            case "generic":
                return self.self_type if inner == "Self" else str(inner)
            case "tuple":
                return f"({self.types(inner)}{',' if len(inner) == 1 else ''})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                target = self.type(inner["type"])
                target = f"({target})" if re.match(r"(dyn|impl) ", target) else target
                return f"&{inner['lifetime'] + ' ' if inner['lifetime'] else ''}{'mut ' * inner['is_mutable']}{target}"
            case "dyn_trait":
                traits = [self.binder(each["generic_params"]) + self.path(each["trait"]) for each in inner["traits"]]
                return "dyn " + " + ".join(traits + ([inner["lifetime"]] if inner["lifetime"] else []))
            case "impl_trait":
                return "_" if self.infers else f"impl {self.bounds(inner)}"
            case "function_pointer":
                signature = inner["sig"]
                inputs = self.types([each for _, each in signature["inputs"]])
                return f"{self.binder(inner['generic_params'])}fn({inputs}){self.output(signature['output'])}"
            case "qualified_path":
                owner = self.type(inner["self_type"])
                if inner["trait"] and inner["trait"]["path"]:
                    owner = f"<{owner} as {self.path(inner['trait'])}>"
                return f"{owner}::{inner['name']}{self.arguments(inner['args'])}"
        raise ValueError(f"unknown kind of type: {kind}")

    def binder(self, parameters: list[Json]) -> str:
        return f"for<{', '.join(each['name'] for each in parameters)}> " if parameters else ""

    def bounds(self, bounds: list[Json]) -> str:
        parts = []
        for bound in bounds:
            if "outlives" in bound:
                parts.append(bound["outlives"])
            elif "trait_bound" in bound:
                bound = bound["trait_bound"]
                maybe = "?" if bound["modifier"] == "maybe" else ""
                parts.append(self.binder(bound["generic_params"]) + maybe + self.path(bound["trait"]))
        return " + ".join(parts)

    def generics(self, *scopes: Json) -> tuple[str, str]:
        """Returns the declaration and the where clause for the generic parameters of nested scopes."""
        declared, predicates = [], []
        for parameter in [each for scope in scopes for each in named_parameters(scope)]:
            ((kind, inner),) = parameter["kind"].items()
            if kind == "const":
                declared.append(f"const {parameter['name']}: {self.type(inner['type'])}")
            else:
                bounds = " + ".join(inner["outlives"]) if kind == "lifetime" else self.bounds(inner["bounds"])
                declared.append(f"{parameter['name']}: {bounds}" if bounds else parameter["name"])
        for predicate in [each for scope in scopes for each in scope["where_predicates"]]:
            if bound := predicate.get("bound_predicate"):
                binder = self.binder(bound["generic_params"])
                predicates.append(f"{binder}{self.type(bound['type'])}: {self.bounds(bound['bounds'])}")
            elif outlives := predicate.get("lifetime_predicate"):
                predicates.append(f"{outlives['lifetime']}: {' + '.join(outlives['outlives'])}")
        declared.sort(key=lambda each: not each.startswith("'"))
        return angle_brackets(declared), f" where {', '.join(predicates)}" if predicates else ""


def named_parameters(generics: Json) -> list[Json]:
    """Returns the generic parameters except those that stand for an `impl Trait` argument."""
    return [each for each in generics["params"] if not each["kind"].get("type", {}).get("is_synthetic")]


def angle_brackets(parts: list[str]) -> str:
    return f"<{', '.join(parts)}>" if parts else ""

"""Generates an Ingress."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.go.pflags import Option
from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import (
    Generator,
    new_object,
    non_empty,
    number_or_text,
    parse_pairs,
)

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.userland.shell.commands.kubectl.core.generators.common import Request

_RULE: Final = re.compile(
    r"(?P<host>[\w*.-]*)(?P<path>/[^=,]*)=(?P<backend>[\w-]+:[\w-]+)"
    r"(?P<tls>,tls(?:=(?P<secret>[\w.-]*))?)?"
)


def _ingress(request: Request) -> Object:
    args = request.args
    rules = [_parse_rule(text) for text in args.options.get("rule", ())]
    default = args.text("default-backend")
    if not rules and not default:
        raise UsageError(
            "not enough information provided: every ingress has to either specify a "
            "default-backend (which catches all traffic) or a list of rules (which catch "
            "specific paths)"
        )
    if default and default.count(":") != 1:
        raise UsageError("default-backend should be in format servicename:serviceport")
    annotations = parse_pairs(
        args.options.get("annotation", ()),
        "annotation {} is invalid and should be in format key=[value]",
    )
    spec = non_empty(
        ingressClassName=args.text("class"),
        defaultBackend=default and _backend(default),
        rules=_rules_by_host(rules),
        tls=_tls(rules),
    )
    ingress = new_object("networking.k8s.io/v1", "Ingress", request.name, spec=spec)
    ingress["metadata"] |= non_empty(annotations=annotations)
    return ingress


def _parse_rule(text: str) -> re.Match[str]:
    if rule := _RULE.fullmatch(text):
        return rule
    raise UsageError(
        f"rule {text} is invalid and should be in format host/path=svcname:svcport[,tls[=secret]]"
    )


def _backend(text: str) -> Object:
    service, _, port_text = text.partition(":")
    port = number_or_text(port_text)
    field = "number" if isinstance(port, int) else "name"
    return {"service": {"name": service, "port": {field: port}}}


def _rules_by_host(rules: Sequence[re.Match[str]]) -> list[Object]:
    """Group the paths by host.  A path that ends in ``*`` is a prefix."""
    paths: dict[str, list[Object]] = {}
    for rule in rules:
        path = {
            "path": rule["path"].removesuffix("*"),
            "pathType": "Prefix" if rule["path"].endswith("*") else "Exact",
            "backend": _backend(rule["backend"]),
        }
        paths.setdefault(rule["host"], []).append(path)
    return [non_empty(host=host, http={"paths": each}) for host, each in paths.items()]


def _tls(rules: Sequence[re.Match[str]]) -> list[Object]:
    """Group the hosts by Secret.  The first rule with ``tls`` selects a host's Secret."""
    secrets: dict[str, str] = {}
    for rule in rules:
        if rule["tls"]:
            secrets.setdefault(rule["host"], rule["secret"] or "")
    hosts: dict[str, list[str]] = {}
    for host, secret in secrets.items():
        hosts.setdefault(secret, []).extend([host] if host else [])
    entries = [non_empty(hosts=each, secretName=secret) for secret, each in hosts.items()]
    return [entry for entry in entries if entry]


INGRESS: Final = Generator(
    _ingress,
    dict.fromkeys(("rule", "class", "annotation", "default-backend"), Option()),
    "--rule=HOST/PATH=SERVICE:PORT[,tls[=SECRET]] [--class=CLASS] [options]",
)

"""Validation of a pod's dnsPolicy and dnsConfig (pkg/apis/core/validation/validation.go)."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.emulator.kube.apimachinery import fielderrors as fe
from podwire.emulator.kube.apimachinery.gotext import string_list
from podwire.emulator.kube.apimachinery.kinds.addresses import validate_ip
from podwire.emulator.kube.apimachinery.names import dns1123_subdomain
from podwire.emulator.kube.apimachinery.objects import items

if TYPE_CHECKING:
    from podwire.emulator.kube.apimachinery.fielderrors import FieldError
    from podwire.emulator.kube.apimachinery.objects import Object

# What resolvers take.
_MAX_SERVERS: Final = 3
_MAX_SEARCHES: Final = 32
_MAX_SEARCH_CHARS: Final = 2048


def _search_domain(name: str) -> list[str]:
    """A subdomain whose labels may begin with an underscore, and have more inside."""
    plain = re.sub(r"(?<![^.])_(?=[a-z0-9])", "a", name).replace("_", "-")
    return dns1123_subdomain(plain)


def validate_dns(spec: Object, field: str) -> list[FieldError]:
    """``dnsPolicy`` and ``dnsConfig`` of a pod."""
    where, config = f"{field}.dnsConfig", spec.get("dnsConfig")
    out: list[FieldError] = []
    if spec.get("dnsPolicy") == "None":
        if config is None:
            text = "must provide `dnsConfig` when `dnsPolicy` is None"
            return [fe.required(where, text)]
        if not config.get("nameservers"):
            text = "must provide at least one DNS nameserver when `dnsPolicy` is None"
            return [fe.required(f"{where}.nameservers", text)]
    servers, searches = items(config, "nameservers"), items(config, "searches")

    def reject(key: str, values: list[str], text: str) -> None:
        shown = fe.Text(string_list(values))
        out.append(fe.invalid(f"{where}.{key}", shown, f"must not have more than {text}"))

    if len(servers) > _MAX_SERVERS:
        reject("nameservers", servers, f"{_MAX_SERVERS} nameservers")
    for i, server in enumerate(servers):
        out += validate_ip(server, f"{where}.nameservers[{i}]")
    if len(searches) > _MAX_SEARCHES:
        reject("searches", searches, f"{_MAX_SEARCHES} search paths")
    if len(" ".join(searches)) > _MAX_SEARCH_CHARS:
        text = f"{_MAX_SEARCH_CHARS} characters (including spaces) in the search list"
        reject("searches", searches, text)
    for i, search in enumerate(searches):
        if search != ".":
            out += fe.checked(f"{where}.searches[{i}]", search.removesuffix("."), _search_domain)
    out += [
        fe.required(f"{where}.options[{i}]", "must not be empty")
        for i, option in enumerate(items(config, "options"))
        if not option.get("name")
    ]
    return out

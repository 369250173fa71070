"""Checks that a pod's observed source address is its pod IP."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.emulator.base.errors import UsageError
from podwire.emulator.kube.apimachinery.gotext import quote
from podwire.emulator.net.addr import parse_address, unbracketed, without_port

if TYPE_CHECKING:
    from collections.abc import Mapping


def bad_environment(env: Mapping[str, str]) -> str:
    """What is wrong with POD_IP and NODE_IP; empty if nothing is."""
    for name in ("POD_IP", "NODE_IP"):
        if name not in env:
            return f"{name} env var was not present in the environment"
    for name in ("POD_IP", "NODE_IP"):
        try:
            parse_address(env[name])
        except UsageError:
            return f"{name} env var contained {quote(env[name])}, which is not an IP address"
    return ""


def check_source(seen: str, pod: str, node: str) -> str:
    """The complaint about the address and port that another pod saw; empty if it is the pod's."""
    address = unbracketed(without_port(seen))
    if address == pod:
        return ""
    message = f"Returned ip {quote(address)} != my Pod ip {quote(pod)}"
    if address == node:
        return f"{message}, == my Node ip {quote(node)} - SNAT"
    return (
        f"{message} or my Node ip {quote(node)} - SNAT to unexpected ip (possible SNAT through "
        "unexpected interface on the way into another node)"
    )

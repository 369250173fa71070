"""Rejects the requests that curl would send to a proxy."""

from __future__ import annotations

import contextlib
import ipaddress
from typing import TYPE_CHECKING

from podwire.emulator.userland.shell.options import not_emulated

if TYPE_CHECKING:
    from collections.abc import Mapping


def reject_proxy(env: Mapping[str, str], variables: str, host: str, exceptions: str) -> None:
    """Raise OptionError if one of ``variables`` is set, unless ``exceptions`` has the host."""
    name = next((each for each in variables.split() if env.get(each)), "")
    if name and not any(_covers(each, host) for each in exceptions.replace(",", " ").split()):
        raise not_emulated(f"a proxy (${name})", 2)


def _covers(entry: str, host: str) -> bool:
    with contextlib.suppress(ValueError):
        return ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False)
    return entry == "*" or f".{host.lower()}".endswith(f".{entry.lower().lstrip('.')}")

"""Finds what Podwire's built-in plugins accept in their input, but the real ones do not (pure).

The real plugins decode JSON into Go's types, so they convert neither strings nor fractions.
"""

from __future__ import annotations

import contextlib
import json
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix, parse_address

if TYPE_CHECKING:
    from collections.abc import Iterator

_VERSIONS: Final = ("0.1.0", "0.2.0", "0.3.0", "0.3.1", "0.4.0", "1.0.0", "1.1.0")
_BRIDGE_SWITCHES: Final = ("isGateway", "isDefaultGateway", "forceAddress", "ipMasq", "hairpinMode")
# The types of the fields of each built-in plugin that are not strings.
_FIELDS: Final[dict[str, dict[str, type]]] = {
    "bridge": {"mtu": int, **dict.fromkeys(_BRIDGE_SWITCHES, bool)},
    "flannel": {},
    "portmap": {"snat": bool},
    "tuning": {"mtu": int, "txQLen": int},
}
_SPELLINGS: Final = {int: "an integer without quotes", bool: "true or false, without quotes"}


def plugin_problems(plugin: dict[str, Any]) -> Iterator[str]:
    """Yield why the real plugin would reject its configuration, each time with the remedy."""
    if plugin["type"] not in _FIELDS:
        return
    if plugin["cniVersion"] not in ("", *_VERSIONS):
        version = json.dumps(plugin["cniVersion"])
        yield f"{plugin['type']} has no 'cniVersion' {version}; write it like \"1.0.0\""
    yield from _wrong_types(plugin, _FIELDS[plugin["type"]])
    # flannel passes this section on to the bridge plugin.
    if plugin["type"] == "flannel" and isinstance(plugin.get("delegate"), dict):
        yield from _wrong_types(plugin["delegate"], _FIELDS["bridge"])
    if plugin["type"] == "bridge":
        for text in _subnets(plugin.get("ipam")):
            yield from _host_bits(text)


def _wrong_types(section: dict[str, Any], fields: dict[str, type]) -> Iterator[str]:
    for name, wanted in fields.items():
        if section.get(name) is not None and type(section[name]) is not wanted:
            yield f"'{name}' has the wrong type; write {_SPELLINGS[wanted]}"


def _subnets(ipam: Any) -> list[str]:
    """Return the subnets of an ipam section; a malformed one is reported when a pod needs it."""
    try:
        ranges = [ipam, *(each for ranges in ipam.get("ranges") or () for each in ranges)]
        return [str(each["subnet"]) for each in ranges if each.get("subnet")]
    except AttributeError, TypeError:
        return []


def _host_bits(text: str) -> Iterator[str]:
    with contextlib.suppress(UsageError):
        subnet = Prefix.parse_any(text, strict=False)
        if parse_address(text.partition("/")[0]) != subnet.network:
            yield f"the subnet {text} has host bits set; write {subnet}"

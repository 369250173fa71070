"""How the network tools fail in a container without CAP_NET_ADMIN.

``ip``, ``tc`` and ``ethtool`` check the capability themselves, after their arguments.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from collections.abc import Sequence

# Follows the real tool's message.
NET_ADMIN_HINT: Final = (
    "hint: the container lacks NET_ADMIN; add it to securityContext.capabilities.add, "
    "or use 'kubectl debug --profile=netadmin'"
)
_DENIED: Final = "Operation not permitted"
_ABOUT_THE_TOOL: Final = frozenset(("-h", "--help", "help", "-V", "--version", "version"))
_BRIDGE_VERBS: Final = frozenset(("add", "append", "del", "delete", "flush", "replace", "set"))


def denial(name: str, words: Sequence[str], *, is_busybox: bool) -> tuple[str, int] | None:
    """Return the error and the exit status of a command; None if it needs no capability."""
    if words and words[0] in _ABOUT_THE_TOOL:
        return None
    if name.endswith("-legacy"):
        reason = "can't initialize iptables table `filter': Permission denied (you must be root)"
        return f"{name.removesuffix('-legacy')} v1.8.9 (legacy): {reason}", 3
    if name.startswith(("iptables", "ip6tables")):
        reason = "Could not fetch rule set generation id: Permission denied (you must be root)"
        return f"{name} v1.8.9 (nf_tables): {reason}", 4
    if name == "conntrack":
        reason = "sorry, you must be root or get CAP_NET_ADMIN capability to do this"
        return f"conntrack v1.4.7 (conntrack-tools): Operation failed: {reason}", 1
    if name == "ipset":
        return f"ipset v7.17: Kernel error received: {_DENIED}", 1
    if name == "nft":
        return f"{_DENIED} (you must be root)", 1
    request, status = _request(name, words)
    if not request:
        return None
    if is_busybox and name != "bridge":
        return f"{name}: {request}: {_DENIED}", 1
    return f"{request}: {_DENIED}", status


def _request(name: str, words: Sequence[str]) -> tuple[str, int]:
    """The first request that changes something, as the tool calls it, and the exit status."""
    operands = [word for word in words if not word.startswith("-")]
    if name == "route" and {"add", "del", "delete"}.intersection(words):
        return "SIOCADDRT" if "add" in words else "SIOCDELRT", 7
    if name == "arp" and {"-s", "--set", "-d", "--delete"}.intersection(words):
        return "SIOCSARP" if {"-s", "--set"}.intersection(words) else "SIOCDARP(dontpub)", 255
    if name == "ifconfig" and operands[1:]:
        requests = {"mtu": "MTU", "hw": "HWADDR", "netmask": "NETMASK", "txqueuelen": "TXQLEN"}
        other = "ADDR" if operands[1][:1].isdigit() else "FLAGS"
        return f"SIOCSIF{requests.get(operands[1], other)}", 1 if operands[1] == "mtu" else 255
    if name == "bridge" and _BRIDGE_VERBS.intersection(words):
        return "RTNETLINK answers", 255
    if name == "brctl" and operands[1:] and not operands[0].startswith("show"):
        return f"bridge {operands[1]}", 1
    return "", 0

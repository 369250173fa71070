"""Formats the parts of a traced step for users: its rule, its route and its duration."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.families import DEFAULT_ROUTES
from podwire.emulator.net.steps import RuleOwner

if TYPE_CHECKING:
    from podwire.emulator.net.steps import ChosenRoute, MatchedRule

# The display names of the values of ``Header.tunnel``.
TUNNELS: Final = {"vxlan": "VXLAN", "ipip": "IP in IP", "sleeve": "sleeve"}
# kube-proxy names a Service in the comment of a rule, or in the name of an nftables chain.
_SERVICE: Final = re.compile(r"(?:^|^endpoint-\w+-)([a-z0-9-]+/[a-z0-9-]+)(?:[:/]|$)")
_COMMENT: Final = re.compile(r'(?:-m comment --)?comment (?:"(?:[^"\\]|\\.)*"|\S+) ?')


def service_of(rule: MatchedRule) -> str:
    """Return the Service to which a rule of kube-proxy belongs, as NAMESPACE/NAME, or ""."""
    if rule["owner"] != RuleOwner.KUBE_PROXY:
        return ""
    match = _SERVICE.search(rule["comment"]) or _SERVICE.search(rule["chain"])
    return match[1] if match else ""


def route_text(route: ChosenRoute) -> str:
    """Return a route as ``ip route`` prints it."""
    words = []
    if route["type"] != "unicast":
        words.append(route["type"])
    words.append(_destination_text(route["dst"]))
    if route["via"]:
        words.append(f"via {route['via']}")
    if route["device"]:
        words.append(f"dev {route['device']}")
    if route["table"] not in ("main", "local"):
        words.append(f"table {route['table']}")
    return " ".join(words)


def _destination_text(prefix: str) -> str:
    """Return a prefix as ``ip route`` prints it, which omits the length of a single address."""
    if prefix in DEFAULT_ROUTES.values():
        return "default"
    if ":" in prefix:
        return prefix.removesuffix("/128")
    return prefix.removesuffix("/32")


def rule_text(rule: MatchedRule) -> str:
    """Return the table, chain and number of a rule, and its text without comments."""
    place = f"{rule['table']} {rule['chain']}"
    if not rule["number"]:
        return f"the policy DROP of {place}"
    text = _COMMENT.sub("", rule["text"])
    # "-p tcp" implies "-m tcp".
    text = re.sub(r"-m (?:tcp|udp|icmp) ", "", text)
    # iptables prints the probability 0.3 as 0.29999999981.
    text = re.sub(r"(?<=--probability )[\d.]+", lambda match: f"{float(match[0]):.4g}", text)
    return f"{place} rule {rule['number']}: {text.strip()}"


def duration(seconds: float) -> str:
    """Return a time in the unit that suits it, such as "1.5 s", "25 ms" or "0.4 ms"."""
    if seconds >= 1:
        return f"{seconds:.1f} s"
    if seconds >= 0.01:
        return f"{seconds * 1000:.0f} ms"
    return f"{seconds * 1000:.1f} ms"

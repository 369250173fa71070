"""Builds the values of ``reach.core`` by hand."""

from __future__ import annotations

from typing import Any

from podwire.apps.reach.core.conditions import Condition, Side
from podwire.apps.reach.core.ends import End, EndLocation
from podwire.apps.reach.core.ranges import Ranges, one_port, ports, prefix, union
from podwire.emulator.net.addr import Prefix


def tcp(*numbers: int) -> Ranges:
    return union(one_port("tcp", number) for number in numbers)


def block(cidr: str) -> Ranges:
    return prefix(*Prefix.parse(cidr))


def condition(peers: Ranges, *named: Ranges, is_block: bool = False) -> Condition:
    """Return the condition of a rule with some sets of TCP ports, or for all traffic."""
    return Condition(peers, (ports("tcp"), *named) if named else (), is_block)


def pod(
    address: int,
    *,
    name: str = "shop/deployment/web",
    node: str = "a",
    labels: dict[str, str] | None = None,
    declares: tuple[int, ...] = (),
    ingress: tuple[Condition, ...] = (),
    egress: tuple[Condition, ...] = (),
    **spec: Any,
) -> End:
    """Return the end of one pod, which ``declares`` TCP ports."""
    containers = [{"ports": [{"containerPort": number} for number in declares]}]
    obj = {
        "metadata": {"name": f"pod-{address}", "namespace": "shop", "labels": labels},
        "spec": {"containers": containers, **spec},
    }
    location = EndLocation(node, address)
    return End(name, [location], (address,), obj, ingress=Side(ingress), egress=Side(egress))


def outside(address: int) -> End:
    region = Ranges.span(address, address)
    return End("", [EndLocation("client", address)], (address,), region=region)

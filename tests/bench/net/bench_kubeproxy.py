"""What a change costs kube-proxy in one node, with few and with many Services and endpoints.

``python -m tests.bench.net.bench_kubeproxy``; CPU time, without the API server.
"""

from __future__ import annotations

import gc
import itertools
import statistics
import time

from podwire.agents.kubeproxy.core.model import Backends, Endpoint, Key, ServicePort, Wanted
from podwire.agents.kubeproxy.iptables import IptablesProxier
from tests.unit.agents.kubeproxy.test_many_endpoints import NODE, Namespace

SIZES = (10, 1000, 10_000)
CHANGES = 50


class Node:
    """A node's tables, and how long they take to follow."""

    def __init__(self) -> None:
        self.namespace = Namespace()
        self.proxier = IptablesProxier(self.namespace, NODE)

    def follow(self, *ports: Wanted) -> tuple[float, float]:
        """Milliseconds for these ports, and the longest stretch without a pause."""
        steps = [time.process_time()]
        for port in ports:
            self.proxier.put_service(port.service.key.service, [port])
        steps.extend(time.process_time() for _ in self.proxier.steps(complete=False))
        steps.append(time.process_time())
        stretches = [after - before for before, after in itertools.pairwise(steps)]
        return (steps[-1] - steps[0]) * 1e3, max(stretches) * 1e3


def service(number: int) -> ServicePort:
    address = f"172.{20 + number // 62500}.{number // 250 % 250}.{number % 250 + 1}"
    return ServicePort(Key("ns", f"service-{number}", "http"), "tcp", address, 80)


def endpoint(number: int) -> Endpoint:
    return Endpoint(f"10.{number // 62500}.{number // 250 % 250}.{number % 250 + 1}", 80)


def show(what: str, first: tuple[float, float], changes: list[tuple[float, float]]) -> None:
    """Print one line."""
    median = statistics.median(took for took, _ in changes)
    longest = max(stretch for _, stretch in [first, *changes])
    print(
        f"{what}: all {first[0]:.0f} ms, one more {median:.1f} ms, longest stretch {longest:.0f} ms"
    )


def main() -> None:
    """Print the results."""
    gc.collect()
    gc.freeze()
    for size in SIZES:
        node, backends = Node(), Backends.of(map(endpoint, range(size)))
        first = node.follow(Wanted(service(0), backends))
        changes = []
        for number in range(size, size + CHANGES):
            new = endpoint(number)
            backends = Backends(backends.plain | {str(new): False}, {})
            changes.append(node.follow(Wanted(service(0), backends)))
        show(f"{size} endpoints behind one Service", first, changes)
    for size in SIZES:
        node, three = Node(), Backends.of(map(endpoint, range(3)))
        first = node.follow(*(Wanted(service(number), three) for number in range(size)))
        more = range(size, size + CHANGES)
        changes = [node.follow(Wanted(service(number), three)) for number in more]
        show(f"{size} Services of 3 endpoints", first, changes)


if __name__ == "__main__":
    main()

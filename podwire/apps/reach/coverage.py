"""What a survey covers, which a report needs in order to say "everyone" and "every port"."""

from __future__ import annotations

from typing import TYPE_CHECKING

from podwire.apps.reach.core.ends import routes
from podwire.apps.reach.core.entrances import OWN_ADDRESSES
from podwire.apps.reach.core.ranges import Ranges, union

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire.apps.reach.survey import Survey


def unprobed_pairs(survey: Survey) -> Iterator[tuple[str, str]]:
    """Yield each single pod with itself, and each workload with its own Services."""
    for name, ends in survey.groups.items():
        if isinstance(name, str) and len(ends) == 1 and not routes(ends[0], ends[0]):
            yield name, name
    for service, members in survey.table.members.items():
        for member in members:
            yield member, service


def with_own_address(survey: Survey) -> frozenset[str]:
    """Return the Services that have a load balancer or external IPs."""
    names = set()
    for service, frontends in survey.frontends.items():
        if any(frontend.via in OWN_ADDRESSES for frontend in frontends):
            names.add(service)
    return frozenset(names)


def service_ports(survey: Survey) -> tuple[tuple[str, Ranges], ...]:
    """Return each Service with the ports that it has for clients in the cluster."""
    ports = []
    for service, frontends in sorted(survey.frontends.items()):
        numbers = [frontend.number for frontend in frontends if not frontend.is_for_outside]
        ports.append((service, union(map(Ranges.single, numbers))))
    return tuple(ports)

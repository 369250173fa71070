"""The resource use of the processes of hosts in namespaces, by component."""

from __future__ import annotations

import re
from collections import Counter
from typing import TYPE_CHECKING, Final, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable

    from tests.support.machines import Host

# Supervisors and zygotes keep the name of the program; components add their own.
_ROLE: Final = re.compile(r"podwire (node|etcd|control|gateway|hub)")
_REPORT: Final = (
    "cd /proc; grep -s '' [0-9]*/comm [0-9]*/schedstat; grep -s ^Pss [0-9]*/smaps_rollup"
)


class Usage(NamedTuple):
    """CPU time of the main threads, and memory (PSS)."""

    cpu_s: dict[str, float]
    memory_mb: dict[str, float]


def usage_of(hosts: Iterable[Host], memory: str = "Pss") -> Usage:
    """Return the totals of the running processes of each component.

    With ``memory="Pss_Anon"``, libraries do not count, whose share depends on concurrent tests.
    """
    cpu_ns, memory_kib = Counter[str](), Counter[str]()
    for host in hosts:
        report = host.run(["sh", "-c", _REPORT], check=False).out
        roles = {
            pid: found[1] if (found := _ROLE.match(name)) else "supervisor"
            for pid, name in re.findall(r"^(\d+)/comm:((?:podwire|python).*)", report, re.MULTILINE)
        }
        for totals, file in ((cpu_ns, "schedstat:"), (memory_kib, f"smaps_rollup:{memory}: *")):
            for pid, amount in re.findall(rf"^(\d+)/{file}(\d+)", report, re.MULTILINE):
                if pid in roles:
                    totals[roles[pid]] += int(amount)
    return Usage(
        {role: ns / 1e9 for role, ns in cpu_ns.items()},
        {role: kib * 1.024 / 1000 for role, kib in memory_kib.items()},
    )

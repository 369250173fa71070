"""From ``kubectl create`` to the Guestbook's first page.

``python -m tests.bench.programs.bench_guestbook``

It uses the coreos preset.  The CPU time of its processes stays the same on a busy host.  Target: 2
s.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING, Any

from podwire.agents.node.laptop import GUESTBOOK
from tests.support.harness import Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Mapping

ROUNDS = 5
POLL_S = 0.01


def has_page(url: str) -> bool:
    try:
        with urllib.request.urlopen(url, timeout=1) as answer:
            return b"Guestbook" in answer.read()
    except OSError:
        return False


def processor_s(status: Mapping[str, Any]) -> float:
    """What the cluster's processes have used so far."""
    roles = (status["etcd"], status["controlplane"], *status["nodes"])
    ticks = 0
    for role in roles:
        fields = Path(f"/proc/{role['pid']}/stat").read_text().rpartition(")")[2].split()
        ticks += int(fields[11]) + int(fields[12])
    return ticks / os.sysconf("SC_CLK_TCK")


def measure(podwire: Podwire) -> None:
    status = podwire.status()
    url = f"http://{next(each['underlay'] for each in status['nodes'] if each['name'] == 'c1')}/"
    waits, used = [], []
    for _ in range(ROUNDS):
        began, before = time.monotonic(), processor_s(status)
        creating = subprocess.Popen(
            ["kubectl", "create", "-f", str(GUESTBOOK)],
            env=podwire.env,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
        )
        wait_for("the first page", lambda: has_page(url), every_s=POLL_S)
        waits.append(time.monotonic() - began)
        used.append(processor_s(status) - before)
        creating.wait()
        podwire.kubectl("delete", "-f", str(GUESTBOOK), "--now")
        wait_for("no page is left", lambda: not has_page(url))
    print(f"first page after {statistics.median(waits):.2f} s ({min(waits):.2f} to ", end="")
    print(f"{max(waits):.2f}); the cluster's processor time: {statistics.median(used):.2f} s")


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="pw-") as folder:
        podwire = Podwire(Path(folder), "guestbook")
        podwire.podwire("up", "--preset", "coreos", "--detach")
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        try:
            measure(podwire)
        finally:
            podwire.podwire("down")


if __name__ == "__main__":
    main()

"""``podwire up`` compared with just a real etcd and kube-apiserver, which envtest starts.

``python -m tests.bench start``
"""

from __future__ import annotations

import contextlib
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path
from typing import TYPE_CHECKING, Final

from tests.bench.rows import Row, left_out, show
from tests.bench.trees import tree
from tests.support.apiserver import real_apiserver
from tests.support.apiserver.api_servers import free_port, make_pki
from tests.support.etcd.real_etcd import RealEtcd

if TYPE_CHECKING:
    from collections.abc import Callable

    from tests.bench.trees import Tree

STARTS: Final = 7
PEER: Final = "etcd and kube-apiserver alone"
# A constant interval: the backoff of the tests' waits would add to the peer's time.
POLL_S: Final = 0.02


def real_control_plane_s() -> float:
    """Start etcd, then kube-apiserver when etcd is healthy; return the time until ``/readyz``."""
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as name, contextlib.ExitStack() as stack:
        directory, port = Path(name), free_port()
        pki, etcd = make_pki(directory), RealEtcd(real_apiserver.ETCD, directory)
        argv = real_apiserver.command(directory, pki, port, etcd)
        client = stack.enter_context(contextlib.closing(real_apiserver.Client(port, pki.ca)))
        direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def is_healthy() -> bool:
            with direct.open(f"{etcd.endpoint}/health", timeout=real_apiserver.START_S):
                return True

        def is_ready() -> bool:
            try:
                return client.send("GET", "/readyz").status == 200
            except OSError:
                client.close()
                raise

        began_at = time.monotonic()
        stack.callback(etcd.kill)
        etcd.launch()
        _poll("etcd", is_healthy)
        server = stack.enter_context(subprocess.Popen(argv, stderr=subprocess.DEVNULL))
        stack.callback(server.kill)
        _poll("kube-apiserver", is_ready)
        return time.monotonic() - began_at


def _poll(name: str, is_ready: Callable[[], bool]) -> None:
    deadline = time.monotonic() + real_apiserver.START_S
    while time.monotonic() < deadline:
        with contextlib.suppress(OSError):
            if is_ready():
                return
        time.sleep(POLL_S)
    sys.exit(f"{name} is not ready after {real_apiserver.START_S} s")


def row(ours: Tree, starts: int = STARTS) -> Row:
    """Medians of alternating starts.  The cluster is the default one, with DNS."""
    if why := real_apiserver.why_missing():
        left_out(PEER, why)
    own, real = [], []
    for _ in range(starts):
        began_at = time.monotonic()
        with ours.cluster(3, dns=True):
            own.append(time.monotonic() - began_at)
        if not why:
            real.append(real_control_plane_s())
    peers = {PEER: statistics.median(real)} if real else {}
    return Row("Start of 3 nodes", statistics.median(own), "s", peers)


def main() -> None:
    """Print the results."""
    with tree() as ours:
        show([row(ours)])


if __name__ == "__main__":
    main()

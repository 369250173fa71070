"""After bulk traffic begins, the memory of freed packets is reused without page faults."""

from __future__ import annotations

import platform
import subprocess
import sys

import pytest

PROGRAM = """
import resource, sys
from podwire.emulator.net.udp.underlay_socket import UnderlaySocket

def faults_of_a_window():
    before = resource.getrusage(resource.RUSAGE_SELF).ru_minflt
    packets = [b"x" * size for size in [60_000] * 50]
    del packets
    return resource.getrusage(resource.RUSAGE_SELF).ru_minflt - before

sock = UnderlaySocket(("127.0.0.1", 0))
sock.send(sock.address, bytes(int(sys.argv[1])), 0)
print(min(faults_of_a_window() for _ in range(3)))
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="tests glibc's allocator")
@pytest.mark.parametrize(("size", "is_kept"), [(1400, False), (60_000, True)])
def test_only_bulk_traffic_keeps_freed_memory(size: int, is_kept: bool) -> None:
    faults = int(subprocess.check_output([sys.executable, "-c", PROGRAM, str(size)]))
    assert (faults < 10) == is_kept

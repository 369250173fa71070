"""The cost of real programs and images compared with emulated ones.

``python -m tests.bench.programs.bench_real_programs``

The cluster belongs to an ordinary user, as real images require; busybox comes from the host.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

from tests.bench.programs.bench_images import private_kib
from tests.support.builders import SLEEP, pod
from tests.support.cluster.joined_programs import UserPodwire, users
from tests.support.harness import wait_for
from tests.support.programs.image_archives import busybox_layer, image, save_layout

if TYPE_CHECKING:
    from collections.abc import Sequence

JOINS, STARTS, PODS = 15, 15, 100
SECONDS = 3.0
PORT = 5001
IMAGES = {"emulated": "busybox", "real": "real:1"}
RECEIVER = f"""
import socket, time
connection, _ = socket.create_server(("", {PORT})).accept()
total, began = 0, time.monotonic()
while data := connection.recv(1 << 20):
    total += len(data)
print(total * 8 / 1e6 / (time.monotonic() - began))
"""
SENDER = f"""
import socket, sys, time
connection = socket.create_connection((sys.argv[1], {PORT}))
end = time.monotonic() + {SECONDS}
while time.monotonic() < end:
    connection.sendall(bytes(1 << 17))
"""


idle_pod = partial(pod, command=SLEEP, terminationGracePeriodSeconds=0)


def make(podwire: UserPodwire, pods: Sequence[dict[str, Any]]) -> None:
    made = {"apiVersion": "v1", "kind": "List", "items": [*pods]}
    podwire.kubectl("create", "-f", "-", stdin=json.dumps(made))


def joins(podwire: UserPodwire) -> None:
    """Print how long after ``podwire join`` the program runs."""
    make(
        podwire,
        [
            idle_pod("a", "node-0", image=IMAGES["emulated"]),
            idle_pod("b", "node-1", image=IMAGES["emulated"]),
        ],
    )
    podwire.kubectl("wait", "--for=condition=Ready", "pod", "--all", "--timeout=30s")
    words = [*podwire.words("join", "a"), "--", "date", "+%s.%N"]
    took = []
    for _ in range(JOINS + 1):
        began = time.time()
        took.append(float(podwire.run(words).out) - began)
    first, *others = took
    print(f"podwire join until the program runs: {statistics.median(others):.2f} s, "
          f"the first on a node {first:.2f} s", flush=True)  # fmt: skip


def speed(podwire: UserPodwire) -> None:
    """Print the rate between programs that joined pods of two nodes, and between emulated pods."""
    python = shutil.which("python3", path="/usr/bin") or sys.executable
    address = podwire.get("pod", "b")["status"]["podIP"]
    with podwire.start([*podwire.words("join", "b"), "--", python, "-c", RECEIVER]) as receiver:
        assert receiver.stdout is not None
        time.sleep(1)
        podwire.run([*podwire.words("join", "a"), "--", python, "-c", SENDER, address])
        real = float(receiver.stdout.read())
    words = [sys.executable, "-m", "tests.bench.net.bench_tcp", str(SECONDS)]
    said = subprocess.run(words, capture_output=True, text=True, check=True).stdout
    found = re.search(r"([\d,]+) Mbit/s", said)
    assert found is not None, said
    emulated = float(found[1].replace(",", ""))
    print(f"TCP between nodes: real programs {real:.0f} Mbit/s, emulated ones {emulated:.0f}, "
          f"{real / emulated:.2f} times", flush=True)  # fmt: skip


def starts(podwire: UserPodwire) -> None:
    """Print the time from ``kubectl create`` to Ready; both results include kubectl's time."""
    took: dict[str, list[float]] = {kind: [] for kind in IMAGES}
    for number in range(STARTS):
        for kind, times in took.items():
            name = f"{kind}-{number}"
            began = time.monotonic()
            make(podwire, [idle_pod(name, "node-0", image=IMAGES[kind])])
            wait_for(name, lambda name=name: is_ready(podwire.get("pod", name)), every_s=0.005)
            times.append(time.monotonic() - began)
            podwire.kubectl("delete", "pod", name)
    emulated, real = (statistics.median(each) for each in took.values())
    print(f"a pod from create to Ready: built-in {emulated:.2f} s, real image {real:.2f} s, "
          f"{real - emulated:+.2f} s", flush=True)  # fmt: skip


def is_ready(found: dict[str, Any]) -> bool:
    conditions = found["status"].get("conditions") or ()
    return any(each["type"] == "Ready" and each["status"] == "True" for each in conditions)


def memory(podwire: UserPodwire) -> None:
    """Print the memory overhead of a hundred pods of one image, excluding their programs."""
    node = podwire.status()["nodes"][1]
    runner = children(children(node["pid"])[0])[0]
    before = private_kib(node["pid"]) + private_kib(runner)
    names = [f"many-{number}" for number in range(PODS)]
    began = time.monotonic()
    make(podwire, [idle_pod(name, node["name"], image=IMAGES["real"]) for name in names])
    podwire.kubectl("wait", "--for=condition=Ready", "pod", *names, "--timeout=100s")
    took = time.monotonic() - began
    price = (private_kib(node["pid"]) + private_kib(runner) - before) / PODS
    print(f"{PODS} pods of one real image: {took:.1f} s, {price:.0f} KiB each beside their program")


def children(pid: int) -> list[int]:
    return [int(each) for each in Path(f"/proc/{pid}/task/{pid}/children").read_text().split()]


def main() -> None:
    user = users()[-1]
    with tempfile.TemporaryDirectory(prefix="pw-bench-") as name:
        home = Path(name)
        (home / "cluster.yaml").write_text("nodes: 2\ndns: false\nimages: {source: local}\n")
        archive = save_layout(home / "real.tar", "real:1", image((busybox_layer(),), {}))
        if user is not None:
            os.chown(home, user, user)
        podwire = UserPodwire(home, "real", user)
        podwire.run([podwire.python, "-m", "podwire", "images", "load", str(archive)])
        podwire.podwire("up", str(home / "cluster.yaml"), "--detach")
        podwire.env["KUBECONFIG"] = podwire.podwire("kubeconfig").out.strip()
        try:
            for part in (joins, starts, speed, memory):
                part(podwire)
        finally:
            podwire.podwire("down")


if __name__ == "__main__":
    main()

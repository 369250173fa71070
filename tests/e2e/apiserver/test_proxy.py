"""Clients behind an HTTP proxy reach the cluster itself, not the proxy."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import socket
import sys
import threading
from contextlib import contextmanager
from typing import TYPE_CHECKING

import pytest

from tests.support.harness import Podwire
from tests.support.without_kubectl import assert_commands_can_be_pasted, hide_kubectl

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

REFUSAL = b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"
GET = "import sys, {0}; {1}; print(sys.argv[1])"
URLLIB = GET.format("urllib.request", "urllib.request.urlopen(sys.argv[1], timeout=60)")
REQUESTS = GET.format("requests", "requests.get(sys.argv[1], timeout=60).raise_for_status()")


class Proxy:
    """Notes the first line of every request and forwards nothing."""

    def __init__(self, listener: socket.socket) -> None:
        self._listener = listener
        self.url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        self.asked: list[str] = []

    def serve(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            with client:
                client.settimeout(60)
                self.asked.append(client.recv(4096).partition(b"\r\n")[0].decode())
                client.sendall(REFUSAL)


@contextmanager
def proxy_for(podwire: Podwire) -> Iterator[Proxy]:
    """Run a proxy, and configure all programs that ``podwire`` runs to use it."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        proxy = Proxy(listener)
        thread = threading.Thread(target=proxy.serve)
        thread.start()
        for name in ("http_proxy", "https_proxy", "all_proxy"):
            podwire.env |= {name: proxy.url, name.upper(): proxy.url}
        for name in ("no_proxy", "NO_PROXY"):
            podwire.env.pop(name, None)
        try:
            yield proxy
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


@pytest.fixture(scope="module")
def small(home: Path) -> Iterator[Podwire]:
    """A cluster of one node."""
    podwire = Podwire(home, f"px{os.getpid()}")
    podwire.podwire("up", "--nodes", "1", "--detach")
    yield podwire
    podwire.podwire("down")


@pytest.mark.thorough("before1")
@pytest.mark.parametrize(
    "before",
    [
        {"no_proxy": "corp.example"},
        {},
        {"NO_PROXY": "corp.example, 10.0.0.0/8"},
    ],
)
def test_clients_bypass_the_proxy_for_the_cluster(small: Podwire, before: dict[str, str]) -> None:
    podwire = Podwire(small.home, small.name)
    url = f"{podwire.status()['etcd']['endpoints'][0]}/health"
    clients = [
        ["curl", "-sS", "--fail", "--max-time", "10", url],
        [sys.executable, "-c", URLLIB, url],
        [sys.executable, "-c", REQUESTS, url],
        ["kubectl", "get", "nodes"],
        ["etcdctl", "get", "--prefix", "/coreos.com/network/config"],
    ]
    clients = [argv for argv in clients if shutil.which(argv[0], path=podwire.env["PATH"])]
    with proxy_for(podwire) as proxy:
        podwire.env |= before
        podwire.run(clients[0], check=False)
        assert proxy.asked == [f"GET {url} HTTP/1.1"]
        proxy.asked.clear()
        point = f'eval "$({shlex.join(command(podwire))})"'
        podwire.env = once = environment_after(podwire, point)
        podwire.env = environment_after(podwire, point)
        for argv in clients:
            assert podwire.run(argv).out != "", argv
        assert proxy.asked == []
        outside = ["curl", "-s", "--max-time", "10", "http://elsewhere.example/"]
        podwire.env = once
        podwire.run(outside, check=False)
        assert proxy.asked == ["GET http://elsewhere.example/ HTTP/1.1"]


def environment_after(podwire: Podwire, script: str) -> dict[str, str]:
    """Return the variables that a shell passes to its commands after it has run ``script``."""
    entries = podwire.run(["sh", "-c", f"{script}; env -0"]).out.split("\0")[:-1]
    variables = dict(entry.split("=", 1) for entry in entries)
    assert variables["KUBECONFIG"] == str(podwire.home / podwire.name / "kubeconfig")
    return variables


def command(podwire: Podwire) -> list[str]:
    """``podwire env`` as a shell's user types it."""
    return [sys.executable, "-m", "podwire.cli.main", "env", "--name", podwire.name]


def test_the_demo_passes_behind_a_proxy_and_without_kubectl(home: Path, tmp_path: Path) -> None:
    podwire = Podwire(home, f"pd{os.getpid()}")
    hide_kubectl(podwire, tmp_path, "curl")
    with proxy_for(podwire) as proxy:
        out = podwire.run(["podwire", "demo", "--name", podwire.name], timeout_s=240).out
        assert re.search(r"✓ 1\d steps passed", out), out
        assert "/coreos.com/network/subnets/" in out
        assert_commands_can_be_pasted(out, podwire.name)
        assert proxy.asked == []
    assert podwire.name not in os.listdir(home)

"""The peers of the data plane: two real network namespaces, joined by the relay or by VXLAN.

Both need root.  Their TCP is Linux's, and their server the real nginx.
"""

from __future__ import annotations

import contextlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

from tests.support.harness import wait_for
from tests.support.programs import nginx_answers

if TYPE_CHECKING:
    from collections.abc import Iterator

ADDRESSES: Final = ("10.2.1.2", "10.2.2.2")
RELAYS: Final = ("127.78.2.1", "127.78.2.2")
MTU: Final = 1450
PAGE_BYTES: Final = 615  # as nginx's welcome page
NGINX: Final = """
daemon off; master_process off; pid {0}/pid; error_log {0}/errors; events {{}}
http {{
  access_log {0}/access; client_body_temp_path {0}; proxy_temp_path {0}; fastcgi_temp_path {0};
  uwsgi_temp_path {0}; scgi_temp_path {0}; server {{ listen 80; root {0}; }}
}}
"""
SINK: Final = """
import socket, time
with socket.create_server(("", 5001)) as server:
    print("ready", flush=True)
    stream, room, received, began = server.accept()[0], bytearray(1 << 18), 0, time.monotonic()
    while count := stream.recv_into(room):
        received += count
    print(received * 8 / (time.monotonic() - began) / 1e6)
"""
SOURCE: Final = """
import socket, sys, time
with socket.create_connection((sys.argv[1], 5001)) as stream:
    chunk, ends = bytes(1 << 17), time.monotonic() + float(sys.argv[2])
    while time.monotonic() < ends:
        stream.sendall(chunk)
"""


def why_not() -> str:
    """Why there are no such peers here; "" if there are."""
    if os.geteuid() != 0:
        return "the relay and VXLAN need root"
    return "" if shutil.which("ip") else "the relay and VXLAN need iproute2"


class Pods(NamedTuple):
    """The argv prefixes that run a command in the client's and in the server's namespace."""

    client: tuple[str, ...]
    server: tuple[str, ...]
    relay_pids: tuple[int, ...] = ()

    def tcp_mbit(self, seconds: float) -> float:
        """The rate of one stream."""
        with _started(*self.server, sys.executable, "-c", SINK) as sink:
            sink.stdout.readline()
            source = (sys.executable, "-c", SOURCE, ADDRESSES[1], str(seconds))
            subprocess.run([*self.client, *source], check=True)
            return float(sink.stdout.readline())

    @contextlib.contextmanager
    def nginx(self) -> Iterator[tuple[str, int]]:
        """Yield the URL of a page, and the server's process ID."""
        with tempfile.TemporaryDirectory(prefix="pw-bench-") as folder:
            Path(folder, "index.html").write_bytes(bytes(PAGE_BYTES))
            Path(folder, "nginx.conf").write_text(NGINX.format(folder))
            command = (*self.server, nginx_answers.NGINX, "-c", f"{folder}/nginx.conf")
            with _started(*command) as nginx:
                wait_for("nginx listens", Path(folder, "pid").exists)
                yield f"http://{ADDRESSES[1]}/", nginx.pid


@contextlib.contextmanager
def _started(*argv: str) -> Iterator[subprocess.Popen[str]]:
    with subprocess.Popen(argv, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.terminate()


def _ip(*lines: str) -> None:
    for line in lines:
        subprocess.run(["ip", *line.split()], check=True)


@contextlib.contextmanager
def _namespaces(count: int) -> Iterator[list[str]]:
    names = [f"pw-bench-{os.getpid()}-{number}" for number in range(count)]
    with contextlib.ExitStack() as stack:
        for name in names:
            _ip(f"netns add {name}")
            stack.callback(_ip, f"netns del {name}")
        yield names


def _pods(names: list[str]) -> Pods:
    return Pods(*(("ip", "netns", "exec", name) for name in names[:2]))


@contextlib.contextmanager
def relayed() -> Iterator[Pods]:
    """Each pod has a tun device, and a process of ``udp_relay.py`` for a node."""
    with _namespaces(2) as names, contextlib.ExitStack() as stack:
        pids = []
        for own, name in enumerate(names):
            device = f"pwb{os.getpid()}-{own}"
            program = (sys.executable, str(Path(__file__).with_name("udp_relay.py")))
            relay = stack.enter_context(_started(*program, device, RELAYS[own], RELAYS[1 - own]))
            relay.stdout.readline()
            pids.append(relay.pid)
            _ip(
                f"link set {device} netns {name}",
                f"-n {name} addr add {ADDRESSES[own]}/16 dev {device}",
                f"-n {name} link set {device} mtu {MTU} up",
            )
        yield _pods(names)._replace(relay_pids=tuple(pids))


@contextlib.contextmanager
def over_vxlan() -> Iterator[Pods]:
    """Each pod is at the bridge of a node, and these are joined by the kernel's VXLAN."""
    with _namespaces(4) as names:
        _ip(f"link add eth0 netns {names[2]} type veth peer eth0 netns {names[3]}")
        for own, (pod, node) in enumerate(zip(names[:2], names[2:], strict=True)):
            tunnel = f"id 1 remote 172.17.4.{2 - own} dstport 8472 dev eth0"
            _ip(
                f"-n {node} addr add 172.17.4.{1 + own}/24 dev eth0",
                f"-n {node} link set eth0 up",
                f"-n {node} link add cni0 up type bridge",
                f"-n {node} link add vtep up master cni0 type vxlan {tunnel}",
                f"-n {node} link add veth0 up master cni0 type veth peer eth0 netns {pod}",
                f"-n {pod} addr add {ADDRESSES[own]}/16 dev eth0",
                f"-n {pod} link set eth0 mtu {MTU} up",
            )
        yield _pods(names)

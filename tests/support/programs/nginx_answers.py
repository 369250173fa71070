"""Configurations of nginx with requests and a real server's responses, and their comparison.

A file has a configuration between ``config`` and a line ``.``, then requests, each with its
response::

    config
      server { listen 18080; location / { return 200 hello; } }
    .
    18080 GET /
      HTTP/1.1 200 OK
      …

A request has the port, the method, the target, headers in ``[Name: value]``, and the body after
``<``.  The configuration is the content of the ``http`` block; ``main`` instead of ``config``
begins a complete one.  If nginx rejects a configuration, its error message is the response.

``python -m tests.support.programs.nginx_answers`` regenerates the responses from the real server.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import random
import re
import shutil
import socket
import subprocess
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.clock import loop_clock
from podwire.emulator.net.aio.stack import StackNetwork
from podwire.emulator.net.sim.loop import SimLoop
from podwire.emulator.net.stack.kernel import Kernel
from podwire.emulator.userland.images.table import default_registry
from podwire.emulator.userland.nginx.image_files import DEFAULT_FILES
from podwire.emulator.userland.nginx.programs import container_program
from podwire.emulator.userland.shell.context import Buffer
from podwire.emulator.userland.shell.files import MemoryFiles
from podwire.emulator.userland.workloads.context import ContainerContext
from tests.support.client_versions import CACHE
from tests.support.net.kernel_timers import SingleKernelTimer
from tests.support.paths import ROOT

if TYPE_CHECKING:
    from collections.abc import Mapping

RECORDED: Final = ROOT / "tests/unit/emulator/userland/nginx/answers.txt"
# The version that produced the recorded responses.
VERSION: Final = "1.22.1"
NGINX: Final = (
    shutil.which("nginx")
    or shutil.which("nginx", path=f"/usr/sbin:{CACHE}/podwire-test-peers/nginx/usr/sbin")
    or ""
)
NO_NGINX: Final = "no nginx: apt-get install nginx-light"
DEADLINE_S: Final = 60.0
# The ports in the file; real servers get free ones of the same length.
PORTS: Final = ("18080", "18081", "18082", "18083", "18084")
ROOT: Final = "/usr/share/nginx/html"
MTIME_S: Final = 1_525_874_322
FILES: Final = {
    "index.html": "home\n",
    "50x.html": "sorry\n",
    "404.html": "not here\n",
    "a.txt": "0123456789\n",
    "data.json": "{}\n",
    "with space.txt": "space\n",
    "docs/index.html": "docs\n",
    "docs/guide.html": "guide\n",
    "list/b.txt": "b\n",
    "list/a-file-with-a-name-of-more-than-fifty-characters-in-it.txt": "long\n",
    "list/inner/c.txt": "c\n",
    "empty/.keep": "",
}
_REQUEST_ERROR: Final = re.compile(r"^\S+ \S+ (\[\w+\] )\d+#\d+: \*\d+ (.*)")
_TIMES: Final = re.compile(r"(?m)^(Date|Expires): .*GMT\r?$")


def configuration(kind: str, text: str) -> str:
    """A whole configuration; {root} in it is the directory with FILES."""
    text = re.sub(r"\blisten (\d)", r"listen 127.0.0.1:\1", text)
    if kind == "main":
        return text
    return (
        "events { }\nhttp {\n  include mime.types; default_type application/octet-stream;\n"
        f"  root {{root}};\n{text}}}\n"
    )


def request_bytes(line: str) -> tuple[str, bytes]:
    """The port and the bytes of a request line in the file."""
    head, _, body = line.partition(" <")
    headers = re.findall(r"\[(.*?)\]", head)
    port, method, target = head.partition(" [")[0].split(" ", 2)
    if not any(each.startswith("Host:") for each in headers):
        headers = [f"Host: localhost:{port}", *headers]
    if body:
        headers.append(f"Content-Length: {len(body)}")
    headers = [each for each in headers if each != "Host: "]
    text = "\r\n".join((f"{method} {target} HTTP/1.1", *headers, "Connection: close", "", body))
    return port, text.encode()


def shown(data: bytes) -> str:
    """Return a response in the file's format, without time-dependent parts."""
    text = data.decode("utf-8", "backslashreplace")
    return _TIMES.sub(r"\1: …", text).replace("\r\n", "\n")


class Server:
    """Serves requests; ``start`` returns nginx's error message for a rejected configuration."""

    def start(self, config: str) -> str:
        raise NotImplementedError

    def ask(self, port: str, request: bytes) -> bytes:
        raise NotImplementedError

    def errors(self) -> list[str]:
        """The lines about requests in the error log, without times and numbers."""
        matches = map(_REQUEST_ERROR.match, self.log().splitlines())
        return [match[1] + match[2] for match in matches if match is not None]

    def log(self) -> str:
        raise NotImplementedError

    def stop(self) -> None:
        raise NotImplementedError


def answered(transcript: str, server: Server) -> str:
    """Return the transcript with a server's responses."""
    text, config, kind = "", "", ""
    try:
        for line in transcript.splitlines():
            if kind:
                text += line + "\n"
                if line != ".":
                    config += line + "\n"
                    continue
                server.stop()
                said = server.start(configuration(kind, config))
                text += "".join(f"  {each}\n" for each in said.splitlines())
                config = kind = ""
            elif line in ("config", "main"):
                text += line + "\n"
                kind = line
            elif line and not line.startswith("  "):
                text += line + "\n"
                if not line.startswith("#"):
                    try:
                        answer = shown(server.ask(*request_bytes(line)))
                    except ConnectionRefusedError:
                        answer = "refused\n"
                    text += "".join(f"  {each}".rstrip() + "\n" for each in answer.split("\n")[:-1])
                    if answer and not answer.endswith("\n"):
                        text += f"  {answer.rpartition(chr(10))[2]} (no-eol)\n"
    finally:
        server.stop()
    return text


class RealServer(Server):
    """Debian's nginx on free ports of the host's loopback."""

    def __init__(self) -> None:
        self._process: subprocess.Popen[bytes] | None = None
        # The path has the same length as its placeholder, so that content lengths are equal.
        self._home = Path(tempfile.mkdtemp(dir="/tmp"))
        self._ports: dict[str, str] = {}
        (self._home / "logs").mkdir()
        self._root = self._home / "html"
        for name, text in FILES.items():
            path = self._root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            os.utime(path, (MTIME_S, MTIME_S))
        for path in (self._root, *self._root.rglob("*")):
            os.utime(path, (MTIME_S, MTIME_S))
            path.chmod(0o755 if path.is_dir() else 0o644)
        self._home.chmod(0o755)
        (self._home / "mime.types").write_bytes(DEFAULT_FILES["/etc/nginx/mime.types"].data)

    def _own(self, text: str, *, back: bool = False) -> str:
        ports = {free: port for port, free in self._ports.items()} if back else self._ports
        text = re.sub(r"\d+", lambda number: ports.get(number[0], number[0]), text)
        if back:
            text = text.replace(str(self._root), ROOT).replace(str(self._home), "/etc/nginx")
        return text

    def start(self, config: str) -> str:
        with contextlib.ExitStack() as stack:
            probes = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in PORTS]
            self._ports = {
                port: str(probe.getsockname()[1]) for port, probe in zip(PORTS, probes, strict=True)
            }
        text = self._own(config.replace("{root}", str(self._root)))
        path = self._home / "nginx.conf"
        # A real server needs separate files for its PID and temporary data.
        own = "".join(
            f"{name}_temp_path {self._home}/{name};"
            for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
        )
        path.write_text(re.sub(r"(?m)^(\s*http \{)", lambda match: f"{match[0]}{own}", text))
        extra = f"daemon off; master_process off; pid {self._home}/pid; error_log stderr;"
        command = [NGINX, "-p", str(self._home), "-c", str(path), "-g", extra]
        log = self._home / "log"
        with log.open("wb") as output:
            self._process = subprocess.Popen(command, stderr=output)
        wanted = [self._ports[port] for port in PORTS if re.search(rf"listen \S*{port}", config)]
        deadline = time.monotonic() + DEADLINE_S
        while time.monotonic() < deadline:
            if self._process.poll() is not None:
                said = [_said(line) for line in log.read_text().splitlines()]
                return self._own("\n".join(filter(None, said)), back=True)
            if (self._home / "pid").exists() and all(map(_listens, wanted)):
                return ""
            time.sleep(0.01)
        raise AssertionError(f"nginx does not serve {wanted}: {log.read_text()}")

    def port(self, placeholder: str) -> int:
        """The free port that replaces one of PORTS."""
        return int(self._ports[placeholder])

    def ask(self, port: str, request: bytes) -> bytes:
        request = self._own(request.decode()).encode()
        with socket.create_connection(("127.0.0.1", self.port(port)), DEADLINE_S) as client:
            client.sendall(request)
            answer = b"".join(iter(lambda: client.recv(65536), b""))
        return self._own(answer.decode("latin-1"), back=True).encode("latin-1")

    def stop(self) -> None:
        if self._process is not None:
            deadline = time.monotonic() + DEADLINE_S
            while self._process.poll() is None:
                assert time.monotonic() < deadline, "nginx does not end"
                # A signal that arrives while it starts is noticed only with the next one.
                self._process.terminate()
                with contextlib.suppress(subprocess.TimeoutExpired):
                    self._process.wait(0.1)
            self._process = None
            (self._home / "pid").unlink(missing_ok=True)

    def log(self) -> str:
        """The error log."""
        return self._own((self._home / "log").read_text(), back=True)

    def close(self) -> None:
        """Remove its files."""
        self.stop()
        shutil.rmtree(self._home)


def _said(line: str) -> str:
    """Return nginx's message about a configuration, without the time."""
    match = re.fullmatch(r"\S+ \S+ (\[(?:emerg|warn)\]) \d+#\d+: (.*)", line)
    return f"nginx: {match[1]} {match[2]}" if match else ""


def _listens(port: str) -> bool:
    """True if someone listens on a port; to a free one, a client could connect to itself."""
    hexadecimal = f"{int(port):04X}"
    lines = Path("/proc/net/tcp").read_text().splitlines()[1:]
    return any(
        line.split()[1].endswith(f":{hexadecimal}") and line.split()[3] == "0A" for line in lines
    )


async def _no_command(*_: Any, **__: Any) -> int:
    raise AssertionError("the server runs without a shell")


class OwnServer(Server):
    """The emulated nginx in one network namespace and virtual time."""

    def __init__(self, version: str = VERSION) -> None:
        self._version = version
        self._loop = self.loop = SimLoop()
        asyncio.set_event_loop(self._loop)
        kernel = Kernel("w1", clock=self._loop.time, rng=random.Random(3))
        SingleKernelTimer(kernel)
        pod = kernel.netns_add("pod")
        pod.link_set("lo", up=True)
        self._network = self.network = StackNetwork(
            pod, self._loop, hosts={"localhost": ["127.0.0.1"]}
        )
        self._clock = loop_clock(self._loop, MTIME_S)
        self._run: asyncio.Task[int] | None = None
        self._stop = asyncio.Event()

    def start(self, config: str) -> str:
        """Run nginx with this configuration."""
        files = {f"{ROOT}/{name}": (text.encode(), MTIME_S) for name, text in FILES.items()}
        files["/etc/nginx/mime.types"] = DEFAULT_FILES["/etc/nginx/mime.types"]
        path = "/etc/nginx/nginx.conf"
        files[path] = (config.replace("{root}", ROOT).encode(), MTIME_S)
        self._run = self._start(
            MemoryFiles(self._clock.time, files=files), ("nginx", "-c", path, "-g", "daemon off;")
        )
        if not self._run.done():
            return ""
        lines = self.err.text.splitlines()
        return "\n".join(line for line in lines if line.startswith("nginx: "))

    def _start(
        self, files: MemoryFiles, argv: tuple[str, ...], env: Mapping[str, str] | None = None
    ) -> asyncio.Task[int]:
        """Start a container; what it does first is done then."""
        self.out, self.err = Buffer(), Buffer()
        self._stop = asyncio.Event()
        context = ContainerContext(
            argv=argv,
            env=dict(env or {}),
            hostname="web-0",
            addresses=("127.0.0.1",),
            network=self._network,
            files=files,
            stdout=self.out,
            stderr=self.err,
            stdin=None,
            stop=self._stop,
            clock=self._clock,
            rng=random.Random(1),
            run=_no_command,
        )

        async def run() -> int:
            return await container_program(self._version)(context)

        task = self._loop.create_task(run())
        self._loop.run_until_complete(asyncio.sleep(0.01))
        return task

    def ask(self, port: str, request: bytes) -> bytes:
        """The bytes that the server sends until it closes the connection."""
        return self._loop.run_until_complete(self._ask(int(port), request))

    async def _ask(self, port: int, request: bytes) -> bytes:
        reader, writer = await self._network.open_connection("127.0.0.1", port)
        writer.write(request)
        try:
            async with asyncio.timeout(DEADLINE_S):
                return await reader.read()
        finally:
            writer.close()

    def log(self) -> str:
        """The error log."""
        return self.err.text

    def stop(self) -> None:
        """Stop nginx."""
        if self._run is not None:
            self._stop.set()
            self._loop.run_until_complete(self._run)
            self._run = None

    def close(self) -> None:
        """Give the loop back."""
        self._loop.close()
        asyncio.set_event_loop(None)


class Pod(OwnServer):
    """A container of the nginx image with other files and variables."""

    def run(self, files: Mapping[str, str], env: Mapping[str, str] | None = None) -> None:
        pulled = default_registry().resolve("nginx").image
        self.files = MemoryFiles(self._clock.time, files=pulled.files)
        for path, text in files.items():
            parts = path.split("/")
            for end in range(2, len(parts)):
                if not self.files.is_dir(folder := "/".join(parts[:end])):
                    self.files.make_dir(folder)
            self.files.write(path, text.encode())
        self._run = self._start(self.files, pulled.cmd, {**pulled.env, **(env or {})})


def main() -> None:
    """Regenerate the recorded responses."""
    assert NGINX, NO_NGINX
    with contextlib.closing(RealServer()) as server:
        RECORDED.write_text(answered(RECORDED.read_text(), server))


if __name__ == "__main__":
    main()

"""An API server on loopback with an in-memory store, its certificates and stock kubectls."""

from __future__ import annotations

import asyncio
import contextlib
import datetime
import ipaddress
import json
import logging
import os
import random
import shutil
import socket
import ssl
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from aiohttp import web
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import NameOID

from podwire.agents.apiserver.config import ApiServerConfig, UserInfo
from podwire.agents.apiserver.daemon import serve
from podwire.agents.apiserver.storage.store import Stored, StoreEvent, Written
from podwire.emulator.base.clock import real_clock
from podwire.emulator.host.role import RoleEnv
from podwire.emulator.kube.apimachinery.request_size import PARSER_LIMITS

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from podwire.agents.apiserver.inside import InsideAccess
    from podwire.agents.apiserver.storage.store import Store
    from podwire.emulator.base.clock import Clock

TOKEN = "test-token"
SERVICE_RANGES = {
    "ipv4": "10.96.0.0/12",
    "dual": "10.96.0.0/12,fd00:10:96::/112",
    "ipv6": "fd00:10:96::/112",
}
KUBELET_TOKEN = "kubelet-token"


class MemoryStore:
    """The store's contract over a dict: one revision per write, watches by prefix."""

    def __init__(self) -> None:
        self.revision = 1
        self.data: dict[bytes, Stored] = {}
        self._history: list[StoreEvent] = []
        self._queues: list[asyncio.Queue[StoreEvent]] = []

    async def load(self, prefix: bytes) -> tuple[list[Stored], int]:
        return [s for k, s in sorted(self.data.items()) if k.startswith(prefix)], self.revision

    def _publish(self, change: StoreEvent) -> Written:
        self._history.append(change)
        for queue in self._queues:
            queue.put_nowait(change)
        return Written(change.revision, None, True)

    def _put(self, key: bytes, value: bytes) -> Written:
        self.revision += 1
        self.data[key] = Stored(key, value, self.revision)
        return self._publish(StoreEvent(key, value, self.revision))

    async def create(self, key: bytes, value: bytes, ttl_s: int = 0) -> Written:
        await asyncio.sleep(0)
        if key in self.data:
            return Written(self.revision, self.data[key], False)
        return self._put(key, value)

    async def create_all(self, items: Sequence[tuple[bytes, bytes]], ttl_s: int = 0) -> Written:
        if any(key in self.data for key, _ in items):
            return Written(self.revision, None, False)
        self.revision += 1
        for key, value in items:
            self.data[key] = Stored(key, value, self.revision)
            self._publish(StoreEvent(key, value, self.revision))
        return Written(self.revision, None, True)

    async def replace(self, key: bytes, value: bytes, revision: int, ttl_s: int = 0) -> Written:
        await asyncio.sleep(0)
        current = self.data.get(key)
        if current is None or current.revision != revision:
            return Written(self.revision, current, False)
        return self._put(key, value)

    async def replace_all(self, items: Sequence[Stored]) -> Written:
        if any(key not in self.data or self.data[key].revision != at for key, _, at in items):
            return Written(self.revision, None, False)
        self.revision += 1
        for key, value, _ in items:
            self.data[key] = Stored(key, value, self.revision)
            self._publish(StoreEvent(key, value, self.revision))
        return Written(self.revision, None, True)

    async def remove(self, key: bytes, revision: int) -> Written:
        current = self.data.get(key)
        if current is None or current.revision != revision:
            return Written(self.revision, current, False)
        self.revision += 1
        del self.data[key]
        return self._publish(StoreEvent(key, None, self.revision))

    @contextlib.asynccontextmanager
    async def watch(
        self, first: bytes, end: bytes, start_revision: int
    ) -> AsyncIterator[AsyncIterator[tuple[list[StoreEvent], int]]]:
        queue: asyncio.Queue[StoreEvent] = asyncio.Queue()
        for change in self._history:
            if change.revision >= start_revision:
                queue.put_nowait(change)
        self._queues.append(queue)

        async def batches() -> AsyncIterator[tuple[list[StoreEvent], int]]:
            while True:
                change = await queue.get()
                yield [change] if first <= change.key < end else [], change.revision

        try:
            yield batches()
        finally:
            self._queues.remove(queue)


class Pki(NamedTuple):
    """Paths of PEM files."""

    ca: str
    cert: str
    key: str
    client_cert: str
    client_key: str


def _write(path: Path, data: bytes) -> str:
    path.write_bytes(data)
    return str(path)


def _usage(*, ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=ca,
        crl_sign=ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def make_pki(folder: Path) -> Pki:
    """A CA, a server certificate for 127.0.0.1 and a client certificate of an administrator."""
    now = datetime.datetime.now(datetime.UTC)
    ca_key = ec.generate_private_key(ec.SECP256R1())
    ca_name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "test-ca")])

    def issue(subject: x509.Name, key: ec.EllipticCurvePrivateKey, *, ca: bool, san: bool) -> bytes:
        builder = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(ca_name)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - datetime.timedelta(hours=1))
            .not_valid_after(now + datetime.timedelta(days=1))
            .add_extension(x509.BasicConstraints(ca=ca, path_length=None), critical=True)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(ca_key.public_key()),
                critical=False,
            )
            .add_extension(
                x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False
            )
            .add_extension(_usage(ca=ca), critical=True)
        )
        if san:
            names = [x509.IPAddress(ipaddress.ip_address("127.0.0.1"))]
            builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
        return builder.sign(ca_key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    def pem(key: ec.EllipticCurvePrivateKey) -> bytes:
        return key.private_bytes(
            serialization.Encoding.PEM,
            serialization.PrivateFormat.TraditionalOpenSSL,
            serialization.NoEncryption(),
        )

    key, client_key = (ec.generate_private_key(ec.SECP256R1()) for _ in range(2))
    server = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "apiserver")])
    client = x509.Name(
        [
            x509.NameAttribute(NameOID.ORGANIZATION_NAME, "system:masters"),
            x509.NameAttribute(NameOID.COMMON_NAME, "kubernetes-admin"),
        ]
    )
    return Pki(
        _write(folder / "ca.crt", issue(ca_name, ca_key, ca=True, san=False)),
        _write(folder / "server.crt", issue(server, key, ca=False, san=True)),
        _write(folder / "server.key", pem(key)),
        _write(folder / "client.crt", issue(client, client_key, ca=False, san=False)),
        _write(folder / "client.key", pem(client_key)),
    )


def _kubectls() -> dict[str, str]:
    """Find the host's stock kubectls: the one on PATH, and other installed versions."""
    found: dict[str, str] = {}
    bundled = Path(sys.executable).parent / "kubectl"
    if bundled.exists():
        found["bundled"] = str(bundled)
    on_path = shutil.which("kubectl", path=os.defpath) or shutil.which("kubectl")
    if on_path and Path(on_path).resolve() != bundled.resolve():
        found["path"] = on_path
        for minor in range(27, 40):
            beside = Path(on_path).resolve().parent / f"kubectl.1.{minor}"
            if beside.exists():
                found[f"1.{minor}"] = str(beside)
    # Debian's, years older than the others.
    old = Path(os.environ.get("PODWIRE_TEST_BGP", ""), "kubernetes-client/usr/bin/kubectl")
    if old.exists():
        found["1.20"] = str(old)
    return found


KUBECTLS = _kubectls()


class Result(NamedTuple):
    """The result of a command."""

    code: int
    out: str
    err: str


class RunningApiServer:
    """A running API server."""

    def __init__(self, folder: Path, pki: Pki, store: Store, port: int) -> None:
        self.folder = folder
        self.pki = pki
        self.store = store
        self.port = port
        self.url = f"https://127.0.0.1:{port}"
        self.kubectl_path = KUBECTLS.get("path") or KUBECTLS.get("bundled", "")
        (folder / "config").write_text(json.dumps(self._kubeconfig()))

    def _kubeconfig(self) -> dict[str, object]:
        return {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "t",
            "clusters": [
                {
                    "name": "t",
                    "cluster": {"server": self.url, "certificate-authority": self.pki.ca},
                }
            ],
            "users": [
                {
                    "name": "t",
                    "user": {
                        "client-certificate": self.pki.client_cert,
                        "client-key": self.pki.client_key,
                    },
                }
            ],
            "contexts": [{"name": "t", "context": {"cluster": "t", "user": "t"}}],
        }

    async def spawn(self, *args: str) -> asyncio.subprocess.Process:
        """Start kubectl with a separate home directory."""
        environment = {
            "HOME": str(self.folder),
            "PATH": os.environ["PATH"],
            "KUBECONFIG": str(self.folder / "config"),
            "GOGC": os.environ["GOGC"],
            "GOMAXPROCS": os.environ["GOMAXPROCS"],
        }
        return await asyncio.create_subprocess_exec(
            self.kubectl_path,
            *args,
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.PIPE,
            env=environment,
        )

    async def kubectl(self, *args: str, stdin: str = "") -> Result:
        """Run kubectl to completion."""
        process = await self.spawn(*args)
        async with asyncio.timeout(60):
            out, err = await process.communicate(stdin.encode())
        assert process.returncode is not None
        return Result(process.returncode, out.decode(), err.decode())

    async def ok(self, *args: str, stdin: str = "") -> str:
        """Run kubectl, which must succeed; its output."""
        result = await self.kubectl(*args, stdin=stdin)
        assert result.code == 0, f"kubectl {' '.join(args)}: {result.out}{result.err}"
        return result.out

    async def fails(self, *args: str, stdin: str = "") -> str:
        """Run kubectl, which must fail; its error output."""
        result = await self.kubectl(*args, stdin=stdin)
        assert result.code != 0, f"kubectl {' '.join(args)} succeeded: {result.out}"
        return result.err


def free_port() -> int:
    """Return a port that is currently unused."""
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


class Kubelet:
    """A fake kubelet: exec prints its command, copies stdin and exits with the wanted code."""

    def __init__(self) -> None:
        self.log = b"one\ntwo\n"
        self.queries: list[str] = []

    async def _logs(self, request: web.Request) -> web.StreamResponse:
        self.queries.append(request.path_qs)
        if request.headers.get("Authorization") != f"Bearer {KUBELET_TOKEN}":
            raise web.HTTPUnauthorized
        return web.Response(body=self.log)

    async def _exec(self, request: web.Request) -> web.StreamResponse:
        self.queries.append(request.path_qs)
        socket = web.WebSocketResponse(protocols=("v5.channel.k8s.io", "v4.channel.k8s.io"))
        await socket.prepare(request)
        command = request.query.getall("command", [])
        await socket.send_bytes(b"\x01" + " ".join(command).encode() + b"\n")
        await socket.send_bytes(b"\x02" + b"to stderr\n")
        if request.query.get("input") == "1":
            async for message in socket:
                if message.data[:1] == b"\xff":
                    break
                if message.data[:1] == b"\x00":
                    await socket.send_bytes(b"\x01" + message.data[1:].upper())
        status: dict[str, object] = {"metadata": {}, "status": "Success"}
        if command[:1] == ["exit"]:
            status = {
                "metadata": {},
                "status": "Failure",
                "reason": "NonZeroExitCode",
                "message": f"command terminated with exit code {command[1]}",
                "details": {"causes": [{"reason": "ExitCode", "message": command[1]}]},
            }
        await socket.send_bytes(b"\x03" + json.dumps(status).encode())
        await socket.close()
        return socket


@contextlib.asynccontextmanager
async def kubelet(pki: Pki) -> AsyncIterator[tuple[Kubelet, int]]:
    """Run the fake kubelet on loopback; yields it and its port."""
    fake = Kubelet()
    app = web.Application()
    app.router.add_get("/containerLogs/{ns}/{pod}/{container}", fake._logs)
    for verb in ("exec", "attach"):
        app.router.add_get(f"/{verb}/{{ns}}/{{pod}}/{{container}}", fake._exec)
    runner = web.AppRunner(app, shutdown_timeout=0.2, **PARSER_LIMITS)
    await runner.setup()
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pki.cert, pki.key)
    port = free_port()
    try:
        await web.TCPSite(runner, "127.0.0.1", port, ssl_context=context).start()
        yield fake, port
    finally:
        await runner.cleanup()


@contextlib.asynccontextmanager
async def api_server(
    folder: Path,
    store: Store | None = None,
    clock: Clock | None = None,
    inside: InsideAccess | None = None,
    ip_family: str = "ipv4",
    **settings: Any,
) -> AsyncIterator[RunningApiServer]:
    """Run an API server during the block; ``settings`` are further fields of its config."""
    pki = make_pki(folder)
    store = store or MemoryStore()
    port = free_port()
    ready = asyncio.Event()
    config = ApiServerConfig(
        listen_host="127.0.0.1",
        listen_port=port,
        etcd_endpoints=(),
        tls_cert=pki.cert,
        tls_key=pki.key,
        client_ca=pki.ca,
        service_cidr=SERVICE_RANGES[ip_family],
        advertise_ip="fd00:172:17::4:101" if ip_family == "ipv6" else "172.17.4.101",
        advertise_port=6443,
        kubelet_token=KUBELET_TOKEN,
        kubelet_ca=pki.ca,
        **({"tokens": {TOKEN: UserInfo("tester", ("system:masters",))}} | settings),
    )
    log = logging.getLogger("apiserver")
    env = RoleEnv(clock or real_clock(), random.Random(1), log, lambda _: ready.set())
    task = asyncio.create_task(serve(config, env, store, inside=inside), name="apiserver")
    waiting = asyncio.create_task(ready.wait(), name="ready")
    try:
        async with asyncio.timeout(60):
            await asyncio.wait((task, waiting), return_when=asyncio.FIRST_COMPLETED)
        if task.done():
            await task
        yield RunningApiServer(folder, pki, store, port)
    finally:
        waiting.cancel()
        task.cancel()
        await asyncio.gather(task, waiting, return_exceptions=True)

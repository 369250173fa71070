"""The real kube-apiserver as a process on loopback, with a real etcd."""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import ssl
import subprocess
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final, NamedTuple
from unittest import mock

from podwire.agents.apiserver.authentication.claims import ISSUER
from tests.support.apiserver.api_servers import SERVICE_RANGES, TOKEN, free_port, make_pki
from tests.support.client_versions import CACHE
from tests.support.etcd.real_etcd import RealEtcd
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

    from tests.support.apiserver.api_servers import Pki

BINARY: Final = CACHE / "podwire-test-peers/kubernetes-server/bin/kube-apiserver"
ETCD: Final = os.environ.get("PODWIRE_TEST_ETCD") or str(
    CACHE / "podwire-test-peers/etcd/usr/bin/etcd"
)
START_S: Final = 180
# Well below the time after which either server closes an idle connection.
MAX_IDLE_S: Final = 10
# A new watch waits up to 3 s for the cache to reach etcd's revision, for which kube-apiserver
# cannot ask an etcd before 3.4.31.
_ETCD_SETTINGS: Final = {"ETCD_EXPERIMENTAL_WATCH_PROGRESS_NOTIFY_INTERVAL": "300ms"}


def why_missing() -> str:
    """The reason to skip a test, or ""."""
    if not BINARY.exists():
        return f"needs {BINARY}, from conda-forge's kubernetes-server"
    return "" if Path(ETCD).exists() else "needs a real etcd in PODWIRE_TEST_ETCD"


class Response(NamedTuple):
    """A response of an API server."""

    status: int
    body: Any
    warnings: tuple[str, ...]


class Client:
    """One connection to an API server on loopback."""

    def __init__(self, port: int, ca: str) -> None:
        self.port, self.ca = port, ca
        context = ssl.create_default_context(cafile=ca)
        self._connection = http.client.HTTPSConnection(
            "127.0.0.1", port, timeout=60, context=context
        )
        self._used_at = time.monotonic()

    def send(self, method: str, path: str, body: Any = None) -> Response:
        """One request; a PATCH is a JSON merge patch."""
        media = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {TOKEN}", "Content-Type": media}
        if time.monotonic() - self._used_at > MAX_IDLE_S:
            self._connection.close()  # the request opens a new one
        self._connection.request(method, path, None if body is None else json.dumps(body), headers)
        response = self._connection.getresponse()
        data = response.read()
        self._used_at = time.monotonic()
        is_json = response.headers.get_content_type() == "application/json"
        warnings = tuple(response.headers.get_all("Warning") or ())
        return Response(response.status, json.loads(data) if is_json else data, warnings)

    def close(self) -> None:
        self._connection.close()


def command(
    directory: Path, pki: Pki, port: int, etcd: RealEtcd, ip_family: str = "ipv4"
) -> list[str]:
    """Write the token file to ``directory``, and return kube-apiserver's command line."""
    tokens = directory / "tokens.csv"
    tokens.write_text(f"{TOKEN},tester,1,system:masters\n")
    options = {
        "bind-address": "127.0.0.1",
        "advertise-address": "127.0.0.1",
        "endpoint-reconciler-type": "none",
        "secure-port": port,
        "etcd-servers": etcd.endpoint,
        "tls-cert-file": pki.cert,
        "tls-private-key-file": pki.key,
        "token-auth-file": tokens,
        "service-account-issuer": ISSUER,
        "service-account-key-file": pki.key,
        "service-account-signing-key-file": pki.key,
        "service-cluster-ip-range": SERVICE_RANGES[ip_family],
    }
    return [str(BINARY), *(f"--{name}={value}" for name, value in options.items())]


@contextlib.contextmanager
def real_api_server(
    directory: Path, ip_family: str = "ipv4", *, rbac: bool = False
) -> Iterator[Client]:
    """Run kube-apiserver with its defaults and the Service ranges of ``api_server``."""
    pki, port, etcd = make_pki(directory), free_port(), RealEtcd(ETCD, directory)
    argv = command(directory, pki, port, etcd, ip_family)
    if rbac:
        argv.append("--authorization-mode=Node,RBAC")
    log = directory / "kube-apiserver.log"
    with contextlib.ExitStack() as stack:
        stack.callback(etcd.kill)
        with mock.patch.dict(os.environ, _ETCD_SETTINGS):
            etcd.start()
        output = stack.enter_context(log.open("wb"))
        process = subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        stack.callback(process.wait)
        stack.callback(process.kill)
        client = stack.enter_context(contextlib.closing(Client(port, pki.ca)))

        def is_ready() -> bool:
            assert process.poll() is None, log.read_text()[-2000:]
            try:
                service = client.send("GET", "/api/v1/namespaces/default/services/kubernetes")
                return service.status == client.send("GET", "/readyz").status == 200
            except OSError:
                client.close()
                return False

        wait_for("kube-apiserver is ready", is_ready, START_S)
        yield client

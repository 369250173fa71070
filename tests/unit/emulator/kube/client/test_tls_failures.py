"""What kubectl, diagnose and status report about a certificate that clients reject."""

from __future__ import annotations

import asyncio
import datetime
import ssl
from typing import TYPE_CHECKING, Any

import pytest

from podwire.cli.lifecycle.health import check_api_tls
from podwire.cluster.state.authority import Authority
from podwire.diagnosis.core.routing.machines import failed_machines
from podwire.diagnosis.gather import gather
from podwire.emulator.base.commands import suggesting_for
from podwire.emulator.kube.client import ApiUnreachableError, KubeConfig, RestClient
from podwire.emulator.net.topology import Topology
from podwire.emulator.userland.shell.commands.kubectl.core.failures import describe_silence
from podwire.map.objects import WatchedObjects

if TYPE_CHECKING:
    from pathlib import Path

RENEW = "renew the certificates with 'podwire stop --name lab' and 'podwire start --name lab'"


@pytest.mark.parametrize(
    ("age_days", "name", "problem", "remedy"),
    [
        (4000, "127.0.0.1", "its certificate has expired", RENEW),
        (-45, "127.0.0.1", "its certificate is not valid yet", RENEW),
        (0, "other.test", "its certificate is not trusted (IP address mismatch", "kubeconfig"),
    ],
    ids=["expired", "not-yet-valid", "other-name"],
)
async def test_a_rejected_certificate_is_reported_with_its_remedy(
    tmp_path: Path, age_days: int, name: str, problem: str, remedy: str
) -> None:
    issued = datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=age_days)
    authority = Authority(tmp_path / "pki", issued)
    files = authority.issue("apiserver", "apiserver", names=[name])
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(files.cert, files.key)
    server = await asyncio.start_server(lambda _, out: out.close(), "127.0.0.1", 0, ssl=context)
    url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    controlplane: Any = {"name": "controlplane", "ready": True, "server": url}
    status: Any = {
        "name": "lab",
        "directory": str(tmp_path),
        "controlplane": controlplane,
        "etcd": {"name": "etcd"},
        "nodes": [],
        "clients": [],
        "routers": [],
        "network": "",
        "pod_cidr": "10.244.0.0/16",
        "service_cidr": "10.96.0.0/12",
        "supervisor": {},
        "topology": Topology().to_json(),
    }
    with suggesting_for("lab"):
        async with server, RestClient(KubeConfig(url, authority.ca.cert.read_text())) as api:
            with pytest.raises(ApiUnreachableError) as raised:
                await api.raw("GET", "/version")
            evidence = await gather(api, status)
            await check_api_tls(controlplane, str(tmp_path))
            watched = WatchedObjects(api)
            watching = asyncio.create_task(watched.run(""))
            await watched.has_result.wait()
            watching.cancel()
            await asyncio.wait([watching])

    for text in (describe_silence(raised.value, url), *controlplane["faults"]):
        assert problem in text
        assert remedy in text
    (obstacle,) = failed_machines(evidence)
    assert problem in obstacle.finding.cause
    assert remedy in obstacle.finding.remedy
    assert watched.tls_failure == evidence.api_tls_failure

"""Python clients read logs and run commands, with "True" as their spelling of a boolean."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.builders import pod

if TYPE_CHECKING:
    from podwire import Cluster

pytestmark = [pytest.mark.e2e, pytest.mark.podwire(nodes=1, dns=False)]

# The first run ends at once.  The second prints another line when the test tells it to.
TWO_RUNS = """
[ -e /data/ran ] || { touch /data/ran; echo first; exit 1; }
echo second; until [ -e /data/go ]; do sleep 0.1; done; echo later; sleep 9999
"""
NO_TERMINALS = """
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: no-terminals}
spec:
  matchConstraints:
    resourceRules:
    - {apiGroups: [""], apiVersions: [v1], operations: [CONNECT], resources: [pods/exec]}
  validations:
  - expression: "!(has(object.tty) && object.tty == true) && !('rm' in object.command)"
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: no-terminals}
spec: {policyName: no-terminals, validationActions: [Deny]}
"""


async def test_logs(podwire_cluster: Cluster) -> None:
    # Here, for the clients would delay every process that collects the tests.
    from kubernetes_asyncio import client, config

    mount = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    volumes = [{"name": "data", "emptyDir": {}}]
    command = ["sh", "-c", TWO_RUNS]
    await podwire_cluster.apply(
        pod("twice", image="busybox", command=command, container=mount, volumes=volumes)
    )
    await podwire_cluster.wait(
        "pod/twice", "jsonpath={.status.containerStatuses[0].restartCount}=1"
    )
    await podwire_cluster.wait("pod/twice")
    async with await config.new_client_from_config(str(podwire_cluster.kubeconfig)) as api:

        def read(**options: Any) -> Any:
            return client.CoreV1Api(api).read_namespaced_pod_log("twice", "default", **options)

        async with asyncio.timeout(60), await read(follow=True, _preload_content=False) as followed:
            assert await followed.content.readline() == b"second\n"
            await podwire_cluster.exec("twice", "touch", "/data/go")
            assert await followed.content.readline() == b"later\n"
        assert await read(previous=True) == "first\n"
        assert await read(previous=False, follow=False, timestamps=False) == "second\nlater\n"
        assert re.fullmatch(r"[-\d]+T[:.\d]+Z later\n", await read(timestamps=True, tail_lines=1))
        assert await read(since_seconds=2**63 - 1, limit_bytes=3) == "sec"
        with pytest.raises(client.ApiException, match="must be greater than 0") as raised:
            await read(limit_bytes=0)
        assert raised.value.status == 422


async def test_exec(podwire_cluster: Cluster) -> None:
    from aiohttp import WSServerHandshakeError
    from kubernetes_asyncio import client, config, stream

    await podwire_cluster.apply(pod("shell", image="busybox", command=["sleep", "9999"]))
    await podwire_cluster.wait("pod/shell")
    settings = client.Configuration()
    await config.load_kube_config(str(podwire_cluster.kubeconfig), client_configuration=settings)
    async with stream.WsApiClient(settings) as api:

        async def run(*command: str, **options: bool) -> bytes:
            """Type a line, and return the output."""
            connect = client.CoreV1Api(api).connect_get_namespaced_pod_exec
            opening = await connect(
                "shell", "default", command=list(command), _preload_content=False, **options
            )
            async with asyncio.timeout(60), opening as socket:
                if options.get("stdin"):
                    await socket.send_bytes(b"\x00typed\n")
                return b"".join([each.data[1:] async for each in socket if each.data[0] in (1, 2)])

        async def refusal(*command: str, **options: bool) -> int:
            with pytest.raises(WSServerHandshakeError) as raised:
                await run(*command, **options)
            return raised.value.status

        script = ("sh", "-c", "read line; echo got $line; echo bad >&2")
        assert await run(*script, stdin=True, stdout=True, tty=False) == b"got typed\n"
        assert await run(*script, stdin=True, stdout=False, stderr=True) == b"bad\n"
        typed = await run(*script, stdin=True, stdout=True, tty=True)
        assert typed == b"typed\r\ngot typed\r\nbad\r\n"
        assert await refusal("true") == 400

        await podwire_cluster.apply(NO_TERMINALS)
        assert await refusal("true", stdout=True, tty=True) == 422
        assert await refusal("rm", "x", stdout=True) == 422
        assert await run("echo", "harmless", stdout=True) == b"harmless\n"

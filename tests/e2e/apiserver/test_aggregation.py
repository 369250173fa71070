"""An extension server in a pod, as seen by kubectl, controllers and cluster users."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import datetime
import json
import os
import re
from typing import TYPE_CHECKING, Any

import pytest

from podwire import Cluster
from tests.support.apiserver.api_servers import KUBECTLS
from tests.support.apiserver.extension_server import BASE, GROUP, VERSION, Wardle, server_tls

if TYPE_CHECKING:
    from collections.abc import AsyncIterator
    from pathlib import Path

pytestmark = pytest.mark.e2e

NAME = f"{VERSION}.{GROUP}"
READY = "--for=condition=Available"
# A role binding as manifests of extension servers have it, and rights for a user.
RIGHTS = f"""
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {{name: flunders}}
rules: [{{apiGroups: [{GROUP}], resources: [flunders], verbs: [get, list]}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {{name: flunders}}
roleRef: {{apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: flunders}}
subjects: [{{apiGroup: rbac.authorization.k8s.io, kind: User, name: jane}}]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{name: wardle, namespace: kube-system}}
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: extension-apiserver-authentication-reader
subjects: [{{kind: ServiceAccount, name: wardle, namespace: default}}]
"""
CLOSED = """
apiVersion: v1
kind: Service
metadata: {name: closed}
spec:
  selector: {app: wardle}
  ports: [{port: 443, targetPort: 5}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.closed.example.com}
spec:
  group: closed.example.com
  version: v1
  groupPriorityMinimum: 1000
  versionPriority: 15
  service: {namespace: default, name: closed}
  insecureSkipTLSVerify: true
"""


class Kubectl:
    """Runs kubectl without holding the loop, on which the extension server is."""

    def __init__(self, cluster: Cluster) -> None:
        self._env = {**os.environ, "KUBECONFIG": str(cluster.kubeconfig)}

    async def ask(self, *words: str, stdin: str = "", program: str = "kubectl") -> tuple[str, str]:
        """Output and errors."""
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), asyncio.subprocess.PIPE)
        process = await asyncio.create_subprocess_exec(program, *words, env=self._env, **pipes)
        async with asyncio.timeout(60):
            out, err = await process.communicate(stdin.encode())
        return out.decode(), err.decode()

    async def __call__(self, *words: str, stdin: str = "", program: str = "kubectl") -> str:
        """The output of a command that has nothing to complain about."""
        out, err = await self.ask(*words, stdin=stdin, program=program)
        assert not err, f"{' '.join(words)}: {err}"
        return out


def manifest(kind: str, name: str, **fields: Any) -> str:
    version = f"{GROUP}/{VERSION}" if kind == "Flunder" else "v1"
    return json.dumps({"apiVersion": version, "kind": kind, "metadata": {"name": name}, **fields})


@contextlib.asynccontextmanager
async def served(cluster: Cluster, kubectl: Kubectl, folder: Path) -> AsyncIterator[Wardle]:
    """The server in a pod, and its APIService."""
    path = ("get", "cm", "-n", "kube-system", "extension-apiserver-authentication", "-o", "json")
    trusted = json.loads(await kubectl(*path))["data"]["requestheader-client-ca-file"]
    now = datetime.datetime.now(datetime.UTC)
    tls, bundle = server_tls(folder, ["wardle.default.svc"], trusted, now)
    wardle = Wardle()
    service = {
        "apiVersion": "apiregistration.k8s.io/v1",
        "kind": "APIService",
        "metadata": {"name": NAME},
        "spec": {
            "group": GROUP,
            "version": VERSION,
            "groupPriorityMinimum": 1000,
            "versionPriority": 15,
            "service": {"namespace": "default", "name": "wardle"},
            "caBundle": base64.b64encode(bundle).decode(),
        },
    }
    await kubectl("apply", "-f", "-", stdin=json.dumps(service))
    await kubectl("wait", f"apiservice/{NAME}", f"{READY}=False", "--timeout=60s")
    async with cluster.serve(wardle.application(), name="wardle", port=443, tls=tls):
        await kubectl("wait", f"apiservice/{NAME}", READY, "--timeout=60s")
        yield wardle


async def test_an_extension_server_is_a_part_of_the_cluster(tmp_path: Path) -> None:
    async with Cluster(nodes=2, rbac=True) as cluster:
        kubectl = Kubectl(cluster)
        async with served(cluster, kubectl, tmp_path) as wardle:
            await check_kubectl(kubectl)
            await check_users(kubectl, wardle)
            await check_controllers(kubectl, wardle)
            await check_closed_server(kubectl)
        gone = "--for=jsonpath={.status.conditions[0].reason}=ServiceNotFound"
        await kubectl("wait", f"apiservice/{NAME}", gone, "--timeout=60s")
        await check_without_server(kubectl)
        await kubectl("delete", "apiservice", NAME)
        assert GROUP not in await kubectl("api-versions")


async def check_kubectl(kubectl: Kubectl) -> None:
    """Each release requests different documents."""
    programs = {KUBECTLS[each] for each in ("1.27", "bundled") if each in KUBECTLS}
    for program in sorted(programs):
        listed = await kubectl("api-resources", "--api-group", GROUP, program=program)
        assert listed.splitlines()[1].split() == [
            "flunders", "fl", f"{GROUP}/{VERSION}", "true", "Flunder",
        ]  # fmt: skip
        text = manifest("Flunder", "one", spec={"reference": "two"})
        await kubectl("create", "-f", "-", stdin=text, program=program)
        assert (await kubectl("get", "fl", "-o", "name", program=program)).split() == [
            f"flunder.{GROUP}/one"
        ]
        explained = await kubectl("explain", "flunder.spec", program=program)
        assert "The name of another." in explained
        assert "service" in await kubectl("explain", "apiservice.spec", program=program)
        await kubectl("delete", "flunder", "one", program=program)
    if old := KUBECTLS.get("1.27"):
        v2 = "--output=plaintext-openapiv2"
        assert "The name of another." in await kubectl("explain", v2, "flunder.spec", program=old)


async def check_users(kubectl: Kubectl, wardle: Wardle) -> None:
    """The API server authorizes first, then passes the user's identity to the extension server."""
    await kubectl("apply", "-f", "-", stdin=RIGHTS)
    _, err = await kubectl.ask("get", "flunders", "--as", "john")
    assert 'User "john" cannot list resource "flunders" in API group' in err
    await kubectl("get", "--raw", f"{BASE}/flunders", "--as", "jane", "--as-group", "dev")
    _, headers, certificate = wardle.asked[-1]
    told = [(key, value) for key, value in headers if key.startswith(("X-Remote", "Impersonate"))]
    groups = [("X-Remote-Group", each) for each in ("dev", "system:authenticated")]
    assert told == [("X-Remote-User", "jane"), *groups]
    assert certificate == "front-proxy-client"
    may = ("auth", "can-i", "get", "cm/extension-apiserver-authentication", "-n", "kube-system")
    assert await kubectl(*may, "--as", "system:serviceaccount:default:wardle") == "yes\n"


async def check_controllers(kubectl: Kubectl, wardle: Wardle) -> None:
    """Namespaces take their flunders with them, and these what they own."""
    await kubectl("create", "-f", "-", stdin=manifest("Flunder", "owner"))
    owner = {"apiVersion": f"{GROUP}/{VERSION}", "kind": "Flunder", "name": "owner"}
    owner["uid"] = wardle.flunders["default", "owner"]["metadata"]["uid"]
    owned = json.loads(manifest("ConfigMap", "owned"))
    owned["metadata"]["ownerReferences"] = [owner]
    await kubectl("create", "-f", "-", stdin=json.dumps(owned))
    await kubectl("create", "namespace", "shop")
    await kubectl("create", "-n", "shop", "-f", "-", stdin=manifest("Flunder", "sold"))
    await kubectl("delete", "namespace", "shop", "--timeout=30s")
    assert [*wardle.flunders] == [("default", "owner")]
    await kubectl("delete", "flunder", "owner")
    await kubectl("wait", "--for=delete", "configmap/owned", "--timeout=30s")


async def check_closed_server(kubectl: Kubectl) -> None:
    """This Service points to a closed port in the same pod."""
    await kubectl("apply", "-f", "-", stdin=CLOSED)
    refused = "--for=jsonpath={.status.conditions[0].reason}=FailedDiscoveryCheck"
    await kubectl("wait", "apiservice/v1.closed.example.com", refused, "--timeout=60s")
    why = ("-o", "jsonpath={.status.conditions[0].message}")
    message = await kubectl("get", "apiservice", "v1.closed.example.com", *why)
    assert re.fullmatch(r".*: dial tcp 10\.2\.\d+\.\d+:5: connect: connection refused", message)


async def check_without_server(kubectl: Kubectl) -> None:
    """The rest of the API keeps working."""
    row = (await kubectl("get", "apiservice", NAME)).splitlines()[1].split()
    assert row[:4] == [NAME, "default/wardle", "False", "(ServiceNotFound)"]
    _, err = await kubectl.ask("get", "--raw", f"{BASE}/flunders")
    assert "the server is currently unable to handle the request" in err
    await kubectl("create", "namespace", "later")
    await kubectl("delete", "namespace", "later", "--timeout=30s")
    await kubectl("get", "nodes")

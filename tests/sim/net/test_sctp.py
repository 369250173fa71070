"""SCTP ports get their rules on nodes, and one warning that their packets are not emulated."""

from __future__ import annotations

import asyncio

import pytest

import podwire
from podwire.emulator.kube.client.resource import EVENTS

MANIFEST = """\
apiVersion: v1
kind: Pod
metadata: {name: server, labels: {app: server}}
spec:
  nodeName: node-0
  containers:
  - name: main
    image: nginx
    ports: [{name: sip, containerPort: 5060, hostPort: 5061, protocol: SCTP}]
---
apiVersion: v1
kind: Service
metadata: {name: signalling}
spec:
  type: NodePort
  selector: {app: server}
  ports: [{name: a, port: 5060, protocol: SCTP}, {name: b, port: 5062, protocol: SCTP}]
---
apiVersion: v1
kind: Service
metadata: {name: web}
spec: {selector: {app: server}, ports: [{port: 80}]}
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: guard}
spec:
  podSelector: {}
  ingress: [{ports: [{port: 5099, protocol: SCTP}, {port: sip, protocol: SCTP}]}]
"""


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore:.*SCTP is not emulated")
def test_rules_are_written_and_each_object_is_warned_about_once() -> None:
    async def scenario() -> tuple[str, list[tuple[str, str, int]]]:
        async with podwire.Cluster(nodes=2, network="weave", dns=False, time="virtual") as cluster:
            await cluster.apply(MANIFEST)
            await cluster.wait("pod/server")
            await cluster.apply(
                MANIFEST.replace("{name: signalling", "{labels: {a: b}, name: signalling")
            )
            await asyncio.sleep(5)  # of virtual time
            events = await cluster._api.client.list(EVENTS)
            return (await cluster.exec("node-0", "iptables-save")).stdout, [
                (each["involvedObject"]["name"], each["type"], each["count"])
                for each in events.items
                if each["reason"] == "SCTPNotEmulated"
            ]

    rules, events = podwire.run(scenario, time="virtual")
    assert sorted(events) == [(name, "Warning", 1) for name in ("guard", "server", "signalling")]
    assert "-m sctp --dport 5060 -j KUBE-SVC-" in rules
    assert "-m sctp --dport 5099" in rules

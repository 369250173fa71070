"""A real BIRD on a client learns the address of a Service from the nodes' speakers."""

from __future__ import annotations

import os
from typing import TYPE_CHECKING

import pytest

from tests.support.bgp import bgp_peers
from tests.support.cluster.joined_programs import UserPodwire, skip_without_namespaces
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from pathlib import Path

BIRD = """\
router id 10.0.0.1;
protocol device {}
protocol bgp node {
  local port 1179 as 64501;
  neighbor NODE as 64500;
  passive;
  ipv4 { import all; export none; };
}
"""
MANIFEST = """\
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: edge, namespace: metallb-system}
spec: {addresses: [192.0.2.0/24]}
---
apiVersion: metallb.io/v1beta2
kind: BGPPeer
metadata: {name: bird, namespace: metallb-system}
spec: {myASN: 64500, peerASN: 64501, peerAddress: CLIENT, peerPort: 1179, holdTime: 12s}
---
apiVersion: metallb.io/v1beta1
kind: BGPAdvertisement
metadata: {name: edge, namespace: metallb-system}
spec: {communities: ["65535:65282"]}
---
apiVersion: v1
kind: Pod
metadata: {name: web, labels: {app: web}}
spec: {containers: [{name: web, image: traefik/whoami}]}
---
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {metallb.io/loadBalancerIPs: 192.0.2.7}}
spec: {type: LoadBalancer, selector: {app: web}, ports: [{port: 80}]}
"""


def test_bird_learns_and_loses_the_route(tmp_path: Path) -> None:
    bird, birdc = bgp_peers.bird2(), bgp_peers.bird2_client()
    if bird is None or birdc is None:
        pytest.skip(bgp_peers.NO_BIRD2)
    skip_without_namespaces()
    cluster = UserPodwire(tmp_path / "home", f"metallb{os.getpid()}", None)
    cluster.podwire("up", "--nodes", "1", "--clients", "1", "--no-dns", "--detach", "--with-parent")
    try:
        cluster.env["KUBECONFIG"] = cluster.podwire("kubeconfig").out.strip()
        assert os.path.isfile(cluster.env["KUBECONFIG"])
        status = cluster.status()
        node, client = status["nodes"][0]["ip"], status["clients"][0]["ip"]
        config, socket = tmp_path / "bird.conf", str(tmp_path / "bird.ctl")
        config.write_text(BIRD.replace("NODE", node))
        libraries = f"LD_LIBRARY_PATH={bird.env.get('LD_LIBRARY_PATH', '')}"

        def routes() -> str:
            return birdc.run("-s", socket, "show", "route", "all")

        command = ("env", libraries, bird.path, "-f", "-c", str(config), "-s", socket)
        with cluster.joined("client-0", *command):
            cluster.kubectl("apply", "-f", "-", stdin=MANIFEST.replace("CLIENT", client))
            wait_for("BIRD has the route", lambda: "192.0.2.7/32" in routes())
            for text in (f"via {node}", "BGP.as_path: 64500", "(65535,65282)"):
                assert text in routes()
            assert "/12\n" in birdc.run("-s", socket, "show", "protocols", "all", "node")
            cluster.kubectl("delete", "service", "web")
            wait_for("BIRD has lost the route", lambda: "192.0.2.7/32" not in routes())
    finally:
        cluster.podwire("down")

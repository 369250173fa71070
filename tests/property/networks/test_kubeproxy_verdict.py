"""The verdict from which kube-proxy derives its reasons agrees with the rules in a kernel."""

from __future__ import annotations

import dataclasses
from typing import TYPE_CHECKING, Any

from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.kubeproxy.core.model import Backends, Endpoint, Key, read_service
from podwire.agents.kubeproxy.core.verdict import Connection, verdict
from podwire.emulator.net.addr import Prefix, parse_ip
from tests.support.net.kubeproxy_node import CLIENT, LOCAL_POD, NODE, NODE_IP, POD, REMOTE_POD, Node

if TYPE_CHECKING:
    from podwire.agents.kubeproxy.core.ruleset import NodeConfig

KEY = Key("ns", "svc", "")
POLICIES = st.sampled_from(["Cluster", "Local"])
SPECS = st.fixed_dictionaries(
    {
        "clusterIP": st.just("172.30.0.41"),
        "externalIPs": st.just(["192.168.99.1"]),
        "ports": st.just([{"port": 80, "nodePort": 30080}]),
        "internalTrafficPolicy": POLICIES,
        "externalTrafficPolicy": POLICIES,
        "loadBalancerSourceRanges": st.sampled_from([[], ["203.0.113.0/25"], ["10.0.0.0/8"]]),
        "sessionAffinity": st.sampled_from(["None", "ClientIP"]),
    }
)
CONFIGS = st.builds(
    dataclasses.replace,
    st.just(NODE),
    mode=st.sampled_from(["iptables", "nftables"]),
    cluster_cidr=st.sampled_from([NODE.cluster_cidr, Prefix.parse("192.0.2.0/24"), None]),
    masquerade_all=st.booleans(),
    has_node_ports=st.booleans(),
)
ENDPOINTS = st.lists(
    st.sampled_from([Endpoint(REMOTE_POD, 8080), Endpoint(LOCAL_POD, 8080, is_local=True)]),
    unique=True,
)
TARGETS = [("172.30.0.41", 80), ("192.168.99.1", 80), ("5.6.7.8", 80), (NODE_IP, 30080)]


@given(SPECS, CONFIGS, ENDPOINTS)
def test_the_verdict_is_the_kernels(
    spec: dict[str, Any], config: NodeConfig, endpoints: list[Endpoint]
) -> None:
    service = {
        "metadata": {"namespace": KEY.namespace, "name": KEY.service},
        "spec": spec,
        "status": {"loadBalancer": {"ingress": [{"ip": "5.6.7.8"}]}},
    }
    node = Node(*read_service(service), endpoints={KEY: endpoints}, config=config)
    for source in (CLIENT, POD, NODE_IP):
        for address, port in TARGETS:
            sent = node.send(source, address, port)
            connection = Connection(
                parse_ip(source), parse_ip(address), port, "tcp", {parse_ip(NODE_IP)}
            )
            found = verdict(service, {KEY: Backends.of(endpoints)}, config, connection)
            assert found.is_forwarded == (":8080" in sent), (source, address)
            if found.is_forwarded:
                assert found.is_masqueraded == sent.endswith("masq"), (source, address)

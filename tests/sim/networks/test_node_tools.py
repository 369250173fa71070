"""The container image has a wrapper for each command that a built-in pod network adds to a node."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import pytest

import podwire
from podwire import node_tools
from podwire.agents.node import daemon

if TYPE_CHECKING:
    from collections.abc import Mapping

# The image has the first two, and the third is a plug-in that only a container runtime calls.
WITHOUT_WRAPPER: Final = {"nsenter", "lsns", "host-local"}


@pytest.mark.slow
def test_the_daemon_clients_are_those_of_the_nodes(monkeypatch: pytest.MonkeyPatch) -> None:
    added: set[str] = set()
    root_shell = daemon.root_shell

    def recording(*arguments: Mapping[str, object], **streams: object) -> object:
        added.update(arguments[-1])
        return root_shell(*arguments, **streams)

    async def scenario() -> None:
        for network in ("flannel", "calico", "gossip", "weave"):
            cluster = podwire.Cluster(nodes=1, dns=False, time="virtual", network=network)
            async with cluster:
                await cluster.exec("node-0", "true")

    monkeypatch.setattr(daemon, "root_shell", recording)
    podwire.run(scenario, time="virtual")
    # These two need a cluster with IPv6.
    assert added - WITHOUT_WRAPPER == set(node_tools.DAEMON_CLIENTS) - {"birdc6", "birdcl6"}


def test_the_wrappers_are_the_network_commands_of_a_node() -> None:
    names = set(node_tools.command_names())
    assert names >= {"ip", "iptables-restore", "bridge", "ss", "conntrack", "ping", "tcpdump"}
    assert names >= {"etcdctl", "kubectl"}
    assert names.isdisjoint({"sh", "sleep", "cat", "vagrant"})

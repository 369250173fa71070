"""The changes and the dropped packets that nodes get for their own trials."""

from __future__ import annotations

from dataclasses import replace

from podwire.diagnosis.core.journal.daemon_journal import (
    MAX_CHANGES_SENT,
    MAX_CHARACTERS_SENT,
    journal_for_nodes,
)
from podwire.diagnosis.core.journal.rule_trials import packet_of, packets_to_try
from podwire.emulator.host.control.node_changes import DroppedPacket
from tests.support.diagnosis import packets
from tests.support.diagnosis.edits import Delete, edited
from tests.support.diagnosis.evidence import api_object, service
from tests.support.diagnosis.journal import commands
from tests.support.diagnosis.packets import CLIENT_IP, NODE_0, NODE_1, WEB_IP, filtered, lost, rule
from tests.support.diagnosis.policies import calico_policy
from tests.support.diagnosis.services import attempt, cluster_with, workload


def test_daemons_get_the_changes_of_the_objects_that_they_read_in_order() -> None:
    read = service("web"), api_object("ConfigMap", "proxy", "kube-system"), calico_policy("guard")
    unread = api_object("Secret", "password"), workload()
    assert journal_for_nodes(edited(cluster_with(), *unread)) is None
    evidence = edited(cluster_with(), *read, Delete(service("web")), *unread)
    sent = journal_for_nodes(evidence)
    assert sent["changes"] == evidence.object_changes[:4]
    assert {obj["metadata"]["name"] for obj in sent["objects"]} == {"proxy", "guard"}


def test_the_oldest_changes_are_left_out_of_a_long_or_large_journal() -> None:
    large = api_object("ConfigMap", "large", "kube-system", data={"a": "x" * MAX_CHARACTERS_SENT})
    evidence = edited(cluster_with(), service("old"), large, service("new"))
    old, _, new = evidence.object_changes
    assert journal_for_nodes(evidence)["changes"] == [new]
    newest = [new] * MAX_CHANGES_SENT
    assert journal_for_nodes(replace(evidence, object_changes=[old, *newest]))["changes"] == newest


def test_only_a_users_rule_on_a_node_with_changes_is_tried() -> None:
    evidence = packets.scene(
        ("node-0", commands("rule", "", ("", "-j DROP"))), ("node-1", commands("rule", ""))
    )
    others = [
        lost(),
        lost(packets.drop(NODE_0, "no_route")),
        lost(packets.step(NODE_0, "rule", rule=rule("ACCEPT"))),
        lost(filtered(NODE_0, rule(owner="daemon"))),
        *(lost(filtered(place, rule())) for place in (NODE_1, packets.NODE_2, ("gone", "root"))),
    ]
    drop = lost(filtered(NODE_0, rule(), in_device="cni0"))
    expected = DroppedPacket("root", "tcp", CLIENT_IP, WEB_IP, 4000, 80, "cni0", False)
    assert packets_to_try([attempt(*others, drop, drop)], evidence) == {"node-0": [expected]}


def test_the_packet_of_a_tunnel_is_never_a_reply() -> None:
    drop = filtered(NODE_0, rule(), direction="reply")
    assert packet_of(drop).is_reply
    assert not packet_of(drop | {"outer": packets.VXLAN}).is_reply

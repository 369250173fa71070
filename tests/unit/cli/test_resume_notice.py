"""A resumed cluster reports the nodes that its options do not account for."""

from __future__ import annotations

from podwire.cli.lifecycle.launcher import _changed_nodes_notice
from podwire.cluster.spec.request import Request


def test_added_and_removed_nodes_are_named() -> None:
    one, three = Request(nodes=1).spec(), Request(nodes=3).spec()
    assert _changed_nodes_notice(one, three) == "\nIt keeps the added nodes: node-1, node-2."
    assert _changed_nodes_notice(three, one) == "\nIt omits the removed nodes: node-1, node-2."
    assert _changed_nodes_notice(one, one) == ""

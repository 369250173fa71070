"""Causes do not show the node ports that the emulated cluster has assigned."""

from __future__ import annotations

from podwire.apps.reach.core.node_ports import assigned_node_ports, without_assigned


def test_only_assigned_node_ports_are_replaced() -> None:
    written = {"spec": {"ports": [{"nodePort": 30080}, {}, {}]}}
    running = {"spec": {"ports": [{"nodePort": 30080}, {"nodePort": 31420}, {}]}}
    assigned = assigned_node_ports([running], [written])
    cause = "10.0.0.1:31420, not 30080, app-31420 or 31420.example, is port 31420."
    assert without_assigned(cause, assigned) == (
        "10.0.0.1:<node port>, not 30080, app-31420 or 31420.example, is port <node port>."
    )

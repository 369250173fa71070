"""What gossip's daemon logs about its members."""

from __future__ import annotations

from unittest.mock import Mock

from podwire.agents.gossip.core.events import MemberChanged, MemberForgotten
from podwire.agents.gossip.node.event_log import EventLog
from tests.support.networks.gossip_values import earlier_node, node, record


def test_a_node_that_advertises_no_links_is_reported_once() -> None:
    env, outdated = Mock(), earlier_node(2)
    log = EventLog(env, gateway=0)
    for member in (outdated, node(3), record(4), outdated):
        log.write(Mock(), MemberChanged(member, member.state))
    ((text, name),) = (call.args for call in env.log.warning.call_args_list)
    assert (text % name).startswith("n2 advertises no links")
    assert "upgrade" in text

    log.write(Mock(), MemberForgotten(outdated))
    log.write(Mock(), MemberChanged(outdated, outdated.state))
    assert env.log.warning.call_count == 2

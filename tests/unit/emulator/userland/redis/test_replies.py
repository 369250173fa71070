"""The server answers as Redis does: replies recorded from a real one."""

from __future__ import annotations

from tests.support.programs.redis_replies import RECORDED, OwnServer, answered


def test_replies_are_those_of_the_real_server() -> None:
    recorded = RECORDED.read_text()
    server = OwnServer()
    assert answered(recorded, server.ask, server.restart) == recorded

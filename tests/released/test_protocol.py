"""The messages between machines do not change unless the protocol number is considered."""

from __future__ import annotations

import json

from tests.released.protocol import RECORD, describe

ADVICE = (
    "The messages between machines have changed. If the last release would reject or misread "
    "them, raise PROTOCOL in podwire/cluster/multihost/link/protocol.py. In either case, record "
    "them with 'python -m tests.released.protocol'."
)


def test_the_messages_are_those_recorded_for_this_protocol() -> None:
    assert RECORD.exists(), ADVICE
    assert describe() == json.loads(RECORD.read_text()), ADVICE

"""The summaries of BGP messages."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.bird.core.messages.message import HEADER_SIZE, NOTIFICATION, OPEN, UPDATE
from podwire.agents.bird.core.messages.summary import summarize
from podwire.agents.bird.core.messages.update import announcements, end_of_rib, withdrawals
from podwire.agents.bird.core.net import Afi, Net


def body(pieces):
    return b"".join(pieces)[HEADER_SIZE:]


@pytest.mark.parametrize("path_id", [b"", b"\0\0\0\7"])
@pytest.mark.parametrize("prefix", ["10.0.0.64/26", "fd00::40/122"])
def test_an_update_names_its_prefixes(prefix, path_id):
    net = Net.parse(prefix)
    keys, families = [path_id + net.key], [net.afi] if path_id else []
    announced = body(announcements(net.afi, b"", bytes(16), keys, 4096))
    assert summarize(UPDATE, announced, families) == f"announces {prefix}"
    withdrawn = body(withdrawals(net.afi, keys, 4096))
    assert summarize(UPDATE, withdrawn, families) == f"withdraws {prefix}"
    assert summarize(UPDATE, body([end_of_rib(net.afi)]), families) == ""


@pytest.mark.parametrize(("count", "rest"), [(3, ""), (4, " and 1 more")])
def test_further_prefixes_are_counted(count, rest):
    keys = [Net.parse(f"{number + 1}.0.0.0/8").key for number in range(count)]
    text = summarize(UPDATE, body(withdrawals(Afi.IPV4, keys, 4096)))
    assert text == f"withdraws 1.0.0.0/8, 2.0.0.0/8, 3.0.0.0/8{rest}"


def test_a_malformed_message_is_called_so():
    assert summarize(UPDATE, bytes(4) + b"\x21") == summarize(OPEN, bytes(10)) == "malformed"


@given(st.binary(min_size=10, max_size=60))
def test_no_body_raises(data):
    assert summarize(OPEN, b"\4" + data)
    assert summarize(NOTIFICATION, data)
    assert summarize(UPDATE, bytes(4) + data)
    assert summarize(UPDATE, bytes((0, 0, 0, len(data))) + data + b"\x08\x0a")

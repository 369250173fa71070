"""curl's telnet decoder gives the same result however TCP segments the stream."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from podwire.emulator.userland.shell.commands.http.curl_telnet import decode

SEGMENTS = st.lists(st.sampled_from(b"\xff\xff\xff\xfb\xfc\xfd\xfe\xf1\na"), max_size=6).map(bytes)


@given(st.lists(SEGMENTS, max_size=8))
def test_segment_boundaries_do_not_matter(segments: list[bytes]) -> None:
    data = replies = rest = b""
    for segment in segments:
        more_data, more_replies, rest = decode(rest + segment)
        data, replies = data + more_data, replies + more_replies
        assert len(rest) <= 2
    assert (data, replies, rest) == decode(b"".join(segments))

"""The frames of a link, whatever bytes arrive and however they are split."""

import contextlib
import itertools

from hypothesis import given
from hypothesis import strategies as st

from podwire.cluster.multihost.link import frames
from podwire.cluster.multihost.link.frames import Decoder, Kind
from podwire.cluster.multihost.link.identity import prove
from podwire.emulator.base.errors import WireError
from tests.support.strategies import UNICODE

NUMBERS = st.integers(0, 2**32 - 1)
FRAMES = st.one_of(
    st.tuples(st.sampled_from([Kind.ACCEPT, Kind.END, Kind.CLOSE]), NUMBERS, st.just(b"")),
    st.tuples(st.sampled_from([Kind.DATA, Kind.NOTE]), NUMBERS, st.binary(min_size=1)),
)


@given(st.lists(FRAMES), st.data())
def test_a_frame_is_decoded_as_soon_as_it_is_complete(sent, data):
    encoded = [frames.encode(*each) for each in sent]
    stream, ends = b"".join(encoded), [*itertools.accumulate(map(len, encoded))]
    cuts = sorted(data.draw(st.lists(st.integers(0, len(stream)))))
    decoder, got = Decoder(), []
    for start, end in itertools.pairwise([0, *cuts, len(stream)]):
        got += decoder.feed(stream[start:end])
        assert got == sent[: sum(each <= end for each in ends)]


@given(st.integers(0, 20), NUMBERS, st.binary())
def test_no_header_makes_the_decoder_wait_for_more_than_the_limit(kind, length, rest):
    decoder = Decoder()
    with contextlib.suppress(WireError):
        list(decoder.feed(frames.HEADER.pack(kind, 0, length) + rest))
        assert length <= frames.MAX_NOTE_BYTES
        assert Kind(kind) in (Kind.GOODBYE, *range(Kind.PING, Kind.RESET + 1))


@given(st.binary(min_size=1) | st.binary().map(lambda rest: b"\x81" + rest))
def test_invalid_messages_raise_only_wire_errors(payload):
    with contextlib.suppress(WireError):
        assert isinstance(frames.unpack(payload), dict)


@given(st.binary(max_size=255), st.binary())
def test_a_datagram_keeps_its_header_and_payload(header, payload):
    ((kind, _, body),) = Decoder().feed(frames.encode_datagram(header, payload))
    assert (kind, *frames.decode_datagram(body)) == (Kind.DATAGRAM, header, payload)


@given(st.text(UNICODE))
def test_a_peers_reason_is_one_printable_line(text):
    reason, _ = frames.decode_goodbye(frames.pack({"reason": text, "final": True}))
    assert reason.isprintable()


@given(st.lists(st.binary(min_size=32, max_size=32), min_size=2, max_size=2, unique=True))
def test_a_proof_depends_on_all_of_its_inputs(nonces):
    pairs = itertools.product(nonces, repeat=2)
    inputs = [*itertools.product(("t", "u"), ("applicant", "first"), pairs, ("00", "11"))]
    assert len({prove(*each) for each in inputs}) == len(inputs)

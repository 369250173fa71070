"""Input from clients causes no warning, whichever alphabet it has."""

import pytest

from podwire.emulator.base.text import base64url


@pytest.mark.parametrize("text", ["-_8", "-_8=", "+/8", b"+/8="])
def test_both_alphabets_are_decoded_with_or_without_padding(text: str | bytes) -> None:
    assert base64url.decode(text) == b"\xfb\xff"

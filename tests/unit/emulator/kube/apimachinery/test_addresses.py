"""Ambiguous addresses are stored as what upstream takes them to mean."""

from __future__ import annotations

import pytest

from podwire.emulator.kube.apimachinery.kinds.addresses import unambiguous


@pytest.mark.parametrize(
    ("text", "meant"),
    [
        ("010.000.0.001", "10.0.0.1"),
        ("::ffff:10.0.0.1", "10.0.0.1"),
        ("::ffff:a00:1", "10.0.0.1"),
        ("::ffff:a00:0/104", "10.0.0.0/8"),
        (" 010.0.0.1/08", " 10.0.0.1/8"),
        ("2001:DB8::/32", "2001:DB8::/32"),
        ("None", "None"),
        ("10.0.0.0/33", "10.0.0.0/33"),
    ],
)
def test_an_address_is_made_unambiguous(text: str, meant: str) -> None:
    assert unambiguous(text) == meant

"""The replacements are installed only in a browser."""

from __future__ import annotations

import sys

import pytest
import re2

from podwire.apps.browser.boot import boot
from podwire.emulator.base.errors import PodwireError


def test_a_host_keeps_its_libraries() -> None:
    finders = list(sys.meta_path)
    with pytest.raises(PodwireError, match="only for the browser"):
        boot()
    assert (sys.modules["re2"], sys.meta_path) == (re2, finders)

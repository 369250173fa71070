"""The JSON backends; tests/interop/programs/test_orjson.py compares ours with orjson."""

from __future__ import annotations

from typing import Any

import pytest

from podwire.emulator.base import fast_json
from podwire.emulator.base.fast_json import standard


def test_the_standard_decoder_has_orjsons_limit_of_depth() -> None:
    with pytest.raises(standard.JSONDecodeError, match="nested too deeply"):
        standard.loads(b"[" * 1025 + b"]" * 1025)


@pytest.mark.parametrize("library", [standard, fast_json], ids=["standard", "chosen"])
def test_a_line_is_compact_utf_8(library: Any) -> None:
    line = library.dumps({"ü": [1, None]}, option=library.OPT_APPEND_NEWLINE)
    assert line == '{"ü":[1,null]}\n'.encode()
    assert library.loads(line) == library.loads(line.decode()) == {"ü": [1, None]}

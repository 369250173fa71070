"""The validation of the command of ``Cluster.run``."""

from __future__ import annotations

import sys
from pathlib import Path

import pytest

from podwire import UsageError
from podwire.testing.serving.host_programs import check_command


def test_a_command_is_a_list_of_strings_and_paths() -> None:
    check_command([Path(sys.executable), "-c", b"pass"], {})
    with pytest.raises(UsageError, match=r"60 in .* is not a string"):
        check_command([sys.executable, 60], {})
    with pytest.raises(UsageError, match="expected a list"):
        check_command(60, {})

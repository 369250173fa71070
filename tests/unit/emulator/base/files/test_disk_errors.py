"""Which errors are attributed to a file of a machine."""

from __future__ import annotations

import errno
from pathlib import Path

import pytest

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.disk_errors import file_problem

DISK = Path("/disks/node-1")
FAILED_RENAME = OSError(errno.EISDIR, "", f"{DISK}/etc/.hosts.1", None, f"{DISK}/etc/hosts")


def test_a_file_is_found_in_groups_and_causes_and_named_as_on_the_machine() -> None:
    error = UsageError("cannot start")
    error.__cause__ = FAILED_RENAME
    assert file_problem(ExceptionGroup("", [error]), DISK) == "/etc/hosts: Is a directory"


@pytest.mark.parametrize(
    "error",
    [
        pytest.param(OSError(errno.EISDIR, "", "/disks/node-10/etc/hosts"), id="another disk"),
        pytest.param(OSError(errno.ENOSPC, "", f"{DISK}/etc/hosts"), id="a full disk"),
        pytest.param(OSError(errno.EADDRINUSE, ""), id="a socket"),
        pytest.param(ExceptionGroup("", [FAILED_RENAME, AssertionError()]), id="also a bug"),
    ],
)
def test_other_errors_are_not_attributed_to_a_file(error: Exception) -> None:
    assert file_problem(error, DISK) is None

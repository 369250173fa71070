"""The table of Linux's numbers."""

from __future__ import annotations

import errno
import os
import pickle
import platform
import signal
import socket

import pytest

from podwire.emulator.base import linux

NUMBERS = {name: number for name, number in vars(linux).items() if name.startswith("E")}
ERRORS = {name: number for name, number in NUMBERS.items() if number > 0}


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="compares with Linux and glibc")
def test_the_table_equals_that_of_a_linux_host() -> None:
    assert {name: getattr(errno if name in ERRORS else socket, name) for name in NUMBERS} == NUMBERS
    for number in (0, *ERRORS.values(), 70007):
        assert linux.strerror(number) == os.strerror(number)
    assert {each.name[3:]: each.value for each in signal.Signals} == linux.SIGNALS
    for number in errno.errorcode:
        assert linux.host_errno(number) == linux.errno_of(OSError(number, "")) == number


@pytest.mark.parametrize("name", ERRORS)
def test_an_exception_has_the_number_and_class_of_the_host(name: str) -> None:
    error = linux.error(ERRORS[name], path="/a")
    if own := getattr(errno, "EOPNOTSUPP" if name == "ENOTSUP" else name, None):
        assert error.errno == own
        assert isinstance(error, type(OSError(own, "")))
    assert (linux.errno_of(error), error.filename) == (ERRORS[name], "/a")
    assert str(error) == f"[Errno {ERRORS[name]}] {error.strerror}: '/a'"
    assert pickle.loads(pickle.dumps(error)).args == error.args
    assert linux.reason(error) == error.strerror == linux.strerror(ERRORS[name])

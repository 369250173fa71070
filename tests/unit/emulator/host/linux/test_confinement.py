"""Who programs of images run as, and which system calls they may make."""

from __future__ import annotations

import pytest

from podwire.emulator.host.linux.core.capabilities import capabilities
from podwire.emulator.host.linux.core.subordinate_ids import Range, largest_range
from podwire.emulator.host.linux.core.system_calls import (
    ALLOW,
    ARCH,
    AUDIT_ARCHES,
    DENIED,
    ERROR,
    FIRST_ARGUMENT,
    IF_AT_LEAST,
    IF_EQUAL,
    IF_SET,
    LOAD,
    NUMBER,
    PRETENDED,
    RETURN,
    X32,
    filter_of,
)
from podwire.emulator.host.linux.core.users import User, find_user

PASSWD = "root:x:0:0:root:/root:/bin/sh\nbroken\nweb:x:999:998::/srv:/bin/sh\n"
GROUP = "root:x:0:\nstaff:x:50:web\n"
SIGCHLD, CLONE_NEWUSER = 17, 0x10000000


@pytest.mark.parametrize(
    ("text", "user"),
    [
        ("", User(0, 0, "/root")),
        ("web", User(999, 998, "/srv", (50,))),
        ("999", User(999, 998, "/srv", (50,))),
        ("1000", User(1000, 0, "/")),
        ("web:staff", User(999, 50, "/srv", (50,))),
        ("1000:7", User(1000, 7, "/")),
    ],
)
def test_a_user_is_found_by_the_images_files(text: str, user: User) -> None:
    assert find_user(text, PASSWD, GROUP) == user


@pytest.mark.parametrize("text", ["nobody", "web:nobody", "broken"])
def test_an_unknown_user_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="unable to find"):
        find_user(text, PASSWD, GROUP)


def test_a_user_gets_the_largest_range_of_other_users() -> None:
    text = "web:1:5\nme:100000:65536\n1000:300000:70000\nme:broken:1\nme:9:\n"
    assert largest_range(text, {"me", "1000"}) == Range(300000, 70000)
    assert largest_range(text, {"me"}) == Range(100000, 65536)
    assert largest_range(text, {"you"}) is None


def test_capabilities_are_those_of_docker_and_what_a_pod_asks_for() -> None:
    assert sum(1 << each for each in capabilities()) == 0xA80425FB
    assert capabilities(["NET_ADMIN"], ["ALL"]) == [12]
    assert set(capabilities(["CAP_SYS_PTRACE"])) - set(capabilities()) == {19}
    assert 13 not in capabilities(["ALL"], ["net_raw"])
    with pytest.raises(ValueError, match="CAP_FLY"):
        capabilities(["FLY"])


def answer(
    machine: str, number: int, argument: int = 0, arch: int | None = None, *, pretends: bool = True
) -> int:
    """What Linux does with a system call: the filter, run by hand."""
    data = {NUMBER: number, FIRST_ARGUMENT: argument}
    data[ARCH] = AUDIT_ARCHES[machine] if arch is None else arch
    program, at, held = filter_of(machine, pretends=pretends), 0, 0
    tests = {
        IF_EQUAL: lambda value: held == value,
        IF_AT_LEAST: lambda value: held >= value,
        IF_SET: lambda value: bool(held & value),
    }
    while True:
        code, if_true, if_false, value = program[at]
        at += 1
        if code == RETURN:
            return value
        if code == LOAD:
            held = data[value]
        else:
            at += if_true if tests[code](value) else if_false


@pytest.mark.parametrize(("column", "machine"), list(enumerate(AUDIT_ARCHES)))
def test_system_calls_are_filtered(column: int, machine: str) -> None:
    for numbers in DENIED.values():
        assert not numbers[column] or answer(machine, numbers[column]) == ERROR | 1
    for numbers in PRETENDED.values():
        assert not numbers[column] or answer(machine, numbers[column]) == ERROR
        assert not numbers[column] or answer(machine, numbers[column], pretends=False) == ALLOW
    clone, execve = ((56, 220), (59, 221))
    assert answer(machine, clone[column], SIGCHLD) == ALLOW
    assert answer(machine, clone[column], CLONE_NEWUSER | SIGCHLD) == ERROR | 1
    assert answer(machine, execve[column]) == ALLOW
    # The same calls by other numbers.
    assert answer(machine, execve[column] | X32) == ERROR | 38
    assert answer(machine, execve[column], arch=0x40000003) == ERROR | 38

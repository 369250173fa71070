"""``until`` of both kinds of cluster, which needs no running cluster."""

from __future__ import annotations

import asyncio
import itertools
from typing import Any

import pytest

import podwire
from podwire import Cluster, SyncCluster, UsageError
from podwire.testing.polling import MAX_SHOWN_CHARACTERS


def virtual_until(*args: Any, **options: Any) -> Any:
    async def main() -> Any:
        return await Cluster().until(*args, **options)

    return podwire.run(main, time="virtual")


both = pytest.mark.parametrize("until", [virtual_until, SyncCluster().until])


@both
def test_the_result_is_the_first_value_that_satisfies_the_predicate(until: Any) -> None:
    assert until(itertools.count().__next__) == 1
    assert until(iter([1, 0]).__next__, lambda value: not value) == 0


@both
def test_a_timeout_shows_the_last_value(until: Any) -> None:
    with pytest.raises(TimeoutError, match=r"within 0.01 s; last value: \['Idle'\]"):
        until(lambda: ["Idle"], lambda _: False, timeout=0.01)
    with pytest.raises(TimeoutError, match=r"(?s)\[0,.*characters omitted.*1999\]") as raised:
        until(lambda: [*range(2000)], lambda _: False, timeout=0.01)
    assert len(str(raised.value)) < MAX_SHOWN_CHARACTERS + 200


@both
def test_a_timeout_of_the_read_itself_is_passed_on(until: Any) -> None:
    def read() -> None:
        raise TimeoutError("of the read")

    with pytest.raises(TimeoutError, match=r"^of the read"):
        until(read)


@both
def test_wrong_arguments_are_rejected(until: Any) -> None:
    with pytest.raises(UsageError, match="got a coroutine"):
        until(asyncio.sleep(0))
    with pytest.raises(UsageError, match="as the predicate, got 60"):
        until(list, 60)
    with pytest.raises(UsageError, match="positive number of seconds, got '5s'"):
        until(list, timeout="5s")


def test_an_asynchronous_predicate_never_counts_as_true_unawaited() -> None:
    async def is_three(value: int) -> bool:
        return value == 3

    assert virtual_until(itertools.count().__next__, is_three) == 3
    with pytest.raises(UsageError, match="SyncCluster cannot await"):
        SyncCluster().until(int, is_three)


def test_the_timeout_interrupts_a_read() -> None:
    with pytest.raises(TimeoutError, match="the first read has not returned"):
        virtual_until(lambda: asyncio.sleep(3600))


def test_a_long_wait_reads_about_once_a_second() -> None:
    reads = itertools.count()
    with pytest.raises(TimeoutError):
        virtual_until(reads.__next__, lambda _: False, timeout=600)
    assert 600 < next(reads) < 700


@both
def test_a_failed_result_does_not_end_the_wait(until: Any) -> None:
    results = (podwire.Completed(code, "", "") for code in (1, 0))
    assert until(results.__next__).exit_code == 0


@both
def test_an_exception_of_the_predicate_shows_the_value(until: Any) -> None:
    with pytest.raises(IndexError) as raised:
        until(tuple, lambda routes: routes[0])
    assert "until: the predicate was called with: ()" in raised.value.__notes__

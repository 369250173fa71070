"""A pytest plugin for ``make test-macos``, which leaves out the tests that need Linux."""

from __future__ import annotations

import fnmatch
from typing import TYPE_CHECKING, Final

import pytest

from podwire.emulator.base.real_time import NEEDS_LINUX

if TYPE_CHECKING:
    from collections.abc import Generator

# Patterns of tests, each with the facility that it needs.
FACILITIES: Final = {
    "test_the_table_equals_that_of_a_linux_host": "Linux's numbers, to compare with",
    "test_socket_calls_have_the_results_of_linux": "Linux's sockets, to compare with",
    "test_timeout_options_work_as_on_real_sockets": "Linux's sockets, to compare with",
    "test_options_and_addresses_of_sockets": "Linux's socket options",
    "test_native_code_is_rejected_only_in_pods": "Linux's dynamic linker",
    "test_a_native_tcp_server_on_the_awaited_port_fails_at_bind": "Linux's dynamic linker",
    "test_a_background_thread_belongs_to_the_last_user": "Linux's dynamic linker",
    "test_other_event_loops_run_in_the_pod": "epoll",
    "test_commands_behave_as_in_the_transcript[[]listings]": "/proc/self/statm, for free",
}


def pytest_runtest_setup(item: pytest.Item) -> None:
    for pattern, facility in FACILITIES.items():
        if fnmatch.fnmatchcase(item.nodeid, f"*{pattern}*"):
            pytest.skip(f"needs {facility}")


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_runtest_makereport(
    item: pytest.Item, call: pytest.CallInfo[None]
) -> Generator[None, pytest.TestReport, pytest.TestReport]:
    """Skip a test that uses a feature which Podwire offers only on Linux."""
    report = yield
    if report.failed and call.excinfo is not None and NEEDS_LINUX in str(call.excinfo.value):
        report.outcome, report.longrepr = "skipped", (str(item.path), 0, "needs Linux")
    return report

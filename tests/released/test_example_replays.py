"""The replay files that releases wrote for the examples still report their failures."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.support.inner_pytest import run_pytest
from tests.support.paths import PEERS, ROOT

EXAMPLES = ROOT / "examples/testing/search"
FILES = sorted(Path(__file__).parent.glob("replays-*/*.yaml"))
# The exception and the line with which the releases reported each example.
FAILURES = {
    "checkout": ("ClientConnectorError", "response = await http.post("),
    "election": ("AssertionError", "assert terms == sorted(terms)"),
    "leases": ("AssertionError", "assert writes == list("),
    "payments": ("AssertionError", "assert [order for order, count in payments.items()"),
    "redis_client": ("AssertionError", "assert await client.echo(user) == user"),
    "storefront": ("AssertionError", "assert time.monotonic() - start < 1"),
}
# The exact run of the first file passes, because the other replica now gets the lease.
IN_CI = (
    "replays-e2a90e0b/leases",
    "replays-fefc9292/payments",
    "replays-49519e7b/payments",
    "replays-84be28f3/payments",
    "replays-7a8b8012/payments",
)
ONE_FOR_EACH_EXAMPLE = sorted(Path(__file__).parent.glob("replays-9278417b/*.yaml"))

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(900)]


def name_of(file: Path) -> str:
    return f"{file.parent.name}/{file.stem}"


def replay(folder: Path, file: Path, *, is_fixed: bool) -> tuple[int, str]:
    """Replay a file with today's example, in its version with the bug or without it."""
    files = {each.name: each.read_text() for each in EXAMPLES.glob(f"*{file.stem}.py")}
    text = file.read_text()
    files["replay.yaml"] = text.replace("[planted]", "[fixed]") if is_fixed else text
    options = ["--runxfail", "--podwire-replay=replay.yaml"]
    if file.stem == "redis_client":
        library = PEERS / f"redis-py-{'4.5.5' if is_fixed else '4.5.1'}"
        if not library.is_dir():
            pytest.skip(f"needs {library.name}: run .ci/install-peers")
        options += ["-o", f"pythonpath={library}"]
    result = run_pytest(folder, files, *options)
    assert (folder / "replay.yaml").read_text() == files["replay.yaml"]
    return result


@pytest.mark.thorough(*(name_of(file) for file in FILES if name_of(file) not in IN_CI))
@pytest.mark.parametrize("file", FILES, ids=name_of)
def test_the_bug_still_fails_at_its_original_line(tmp_path: Path, file: Path) -> None:
    code, out = replay(tmp_path, file, is_fixed=False)
    assert code == 1, out
    found = re.search(r"replay.yaml still fails: (\w+) at (\S+):(\d+)", out)
    assert found, out
    exception, beginning = FAILURES[file.stem]
    line = (EXAMPLES / found[2]).read_text().splitlines()[int(found[3]) - 1]
    assert (found[1], line.strip()[: len(beginning)]) == (exception, beginning), out


@pytest.mark.parametrize("file", ONE_FOR_EACH_EXAMPLE, ids=name_of)
@pytest.mark.thorough(
    repeats="tests/e2e/testing/test_replay.py::"
    "test_a_search_records_a_failure_that_is_recognized_after_edits"
)
def test_the_corrected_example_passes_all_nearby_runs(tmp_path: Path, file: Path) -> None:
    code, out = replay(tmp_path, file, is_fixed=True)
    assert code == 0, out
    assert "its failure was not reproduced in 25 runs" in out

"""Runs the listings of the guides on testing with a reader's pytest."""

from __future__ import annotations

import shlex
import textwrap
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.guide_sections import assert_shown, listing, listings, readme_project
from tests.support.inner_pytest import run_plain_pytest
from tests.support.paths import PEERS, ROOT

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

SEARCH: Final = "fault-search"
OLD_SHOP: Final = """
import aiohttp
from aiohttp import web

async def page(request):
    return web.Response(status=200 if aiohttp.__version__.startswith("3.13.") else 500)

app = web.Application()
app.router.add_get("/", page)
web.run_app(app, port=8080)
"""


def test_the_readmes_project_passes(tmp_path: Path) -> None:
    code, output = run_plain_pytest(tmp_path, readme_project(), "-W", "error")
    assert code == 0, output
    assert "2 passed" in output


def test_the_guide_to_virtual_time_passes_as_one_file(tmp_path: Path) -> None:
    source = listing("python", "virtual-time")
    code, output = run_plain_pytest(tmp_path, {"test_guide.py": source}, "-W", "error")
    assert code == 0, output
    assert f"{source.count('def test_')} passed" in output


def test_the_guide_to_serving_passes_with_its_module(tmp_path: Path) -> None:
    shop, *tests = listings("python", "serving")
    source = "\n\n".join(tests)
    files = {"shop.py": shop, "test_guide.py": source}
    code, output = run_plain_pytest(tmp_path, files, "-W", "error")
    assert code == 0, output
    assert f"{source.count('def test_')} passed" in output


def test_the_guide_to_manifests_passes_with_its_files(tmp_path: Path) -> None:
    shop, test = listings("python", "own-manifests")
    files = {"shop.py": shop, "shop.yaml": listing("yaml", "own-manifests"), "test_guide.py": test}
    code, output = run_plain_pytest(tmp_path, files, "-W", "error")
    assert code == 0, output
    assert "1 passed" in output


def test_an_application_with_an_older_aiohttp_runs_in_its_environment(tmp_path: Path) -> None:
    if not (PEERS / "old-aiohttp").is_dir():
        pytest.skip("needs old-aiohttp: run .ci/install-peers")
    (tmp_path / ".venv").symlink_to(PEERS / "old-aiohttp")
    source = listing("python", "testing", "A project with other dependencies")
    files = {"test_shop.py": source, "shop.py": OLD_SHOP}
    code, output = run_plain_pytest(tmp_path, files, "-W", "error")
    assert code == 0, output
    assert "1 passed" in output


def test_a_failed_test_has_the_documented_report(tmp_path: Path) -> None:
    source = listing("python", "test-reports").replace('"examples/', f'"{ROOT}/examples/')
    _, output = run_plain_pytest(tmp_path, {"test_guide.py": source})
    assert_shown(output, "test-reports")


def shop_files() -> dict[str, str]:
    return {
        "payments.py": (ROOT / "examples/testing/search/payments.py").read_text(),
        "test_shop.py": listing("python", SEARCH, "A first search"),
    }


def test_the_double_payment_is_found_replayed_and_kept(tmp_path: Path) -> None:
    files = shop_files()
    _, output = run_plain_pytest(tmp_path, files)
    assert_shown(output, SEARCH, "A first search")
    assert_shown(output, SEARCH, "Why a run failed")

    (saved,) = tmp_path.glob(".podwire-replays/*.yaml")
    (tmp_path / "replays").mkdir()
    saved.rename(tmp_path / "replays/double-payment.yaml")
    _, *options = shlex.split(listing("sh", SEARCH, "Replaying a failure"))
    _, output = run_plain_pytest(tmp_path, {}, *options)
    assert_shown(output, SEARCH, "Replaying a failure")

    marker = listing("python", SEARCH, "Regression tests").splitlines()[0]
    lines = files["test_shop.py"].splitlines()
    source = "\n".join(marker if line.startswith("@") else line for line in lines)
    _, output = run_plain_pytest(tmp_path, {"test_shop.py": source})
    assert_shown(output, SEARCH, "Replaying a failure")


def corrected_shop_files() -> dict[str, str]:
    """Return the idempotent shop, with the guide's call of ``sometimes`` in its retry loop."""
    files = shop_files()
    files["test_shop.py"] = files["test_shop.py"].replace("idempotent=False", "idempotent=True")
    label = textwrap.indent(listing("python", SEARCH, "What a pass has reached"), " " * 16)
    before, after = files["payments.py"].split("for _ in range(ATTEMPTS):\n")
    loop = f"for attempt in range(1, ATTEMPTS + 1):\n{label}"
    files["payments.py"] = f"import podwire\n{before}{loop}{after}"
    return files


def test_the_corrected_shop_passes_with_the_documented_summary(tmp_path: Path) -> None:
    heading = "What a pass has reached"
    files = corrected_shop_files()
    files["pytest.ini"] = listing("ini", SEARCH, "Installed packages")
    _, *options = shlex.split(listing("sh", SEARCH, heading))
    code, output = run_plain_pytest(tmp_path, files, *options)
    assert code == 0, output
    assert_shown(output, SEARCH, heading)


@pytest.mark.thorough(
    repeats="tests/e2e/testing/test_long_searches.py::"
    "test_the_failures_of_remote_workers_replay_on_the_controller"
)
def test_a_long_search_has_the_documented_summary(tmp_path: Path) -> None:
    _, *options = shlex.split(listing("sh", SEARCH, "Long searches"))
    # A few runs with a fixed seed replace the ten minutes.
    options += ("-p", "xdist.plugin", "--podwire-explore=4", "--podwire-seed=0")
    code, output = run_plain_pytest(
        tmp_path, corrected_shop_files(), *options, PYTEST_XDIST_AUTO_NUM_WORKERS="2"
    )
    assert code == 0, output
    assert_shown(output, SEARCH, "Long searches")
    assert (tmp_path / "search.json").exists()

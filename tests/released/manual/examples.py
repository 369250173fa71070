"""The example tests, and the tests in the listings of the README and the guides.

They are kept in an archive, so that no formatter or renaming changes them.
"""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING, Final
from xml.etree import ElementTree

from tests.released.checkout import pack, unpack
from tests.released.manual.pages import listings, read_pages
from tests.released.manual.upgrade_steps import Difference
from tests.support.inner_pytest import ASYNCIO, PODWIRE

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

    from tests.released.checkout import Checkout

# The pages whose listings are a test module when they are joined.
_GUIDES: Final = (
    "README.md",
    "docs/network-state.md",
    "docs/reach.md",
    "docs/serving.md",
    "docs/shared-cluster.md",
    "docs/testing.md",
    "docs/virtual-time.md",
)
# The first listing of these pages is a separate file, which the others serve.
_SERVED_MODULES: Final = {"README.md": "prices.py", "docs/serving.md": "shop.py"}
# The others need Compose, database servers, or minutes.
_TESTS: Final = ("listings", "examples/own-network", "examples/testing")
_IGNORED: Final = ("databases", "replicated", "search/test_redis_client.py")
_OPTIONS: Final = (
    *PODWIRE,
    *ASYNCIO,
    *("-c", os.devnull, "--rootdir=."),
    *(f"--ignore=examples/testing/{path}" for path in _IGNORED),
    # Finding a planted bug takes many runs, and the shop needs a virtual environment.
    *("-k", "not planted and not test_the_shop_in_its_own_environment"),
    "--podwire-explore=2",
    "--continue-on-collection-errors",
)


def record(checkout: Checkout, archive: Path) -> list[str]:
    """Write the archive, and return the IDs of its tests, which must pass with the release."""
    source = checkout.room / "source"
    ignored = shutil.ignore_patterns("__pycache__")
    shutil.copytree(checkout.path / "examples", source / "examples", ignore=ignored)
    (source / "listings").mkdir()
    pages = read_pages(checkout.path)
    (source / "prices.yaml").write_text("".join(listings(pages["README.md"], "yaml")))
    for path in _GUIDES:
        name = path.removeprefix("docs/").removesuffix(".md").replace("-", "_").lower()
        blocks = [*listings(pages[path], "python")]
        if path in _SERVED_MODULES:
            (source / "listings" / _SERVED_MODULES[path]).write_text(blocks.pop(0))
        (source / f"listings/test_{name}.py").write_text("\n\n".join(blocks))
    pack(source, archive)
    failures = _run(checkout, archive)
    assert not any(failures.values()), failures
    return [*failures]


def differences(recorded: list[str], checkout: Checkout, archive: Path) -> Iterator[Difference]:
    failures = _run(checkout, archive)
    for test in recorded:
        module, _, case = test.partition("::")
        # A module that cannot be imported is reported in place of its tests.
        failure = failures.get(test, failures.get(f"::{module}", "it did not run"))
        if failure:
            problem = f"the example fails in {checkout.room / 'project'} ({module}):\n{failure}"
            yield Difference(case.partition("[")[0], problem)


def _run(checkout: Checkout, archive: Path) -> dict[str, str]:
    """Return why each test did not pass, or "" if it did."""
    project, report = checkout.room / "project", checkout.room / "report.xml"
    unpack(archive, project)
    command = (sys.executable, "-m", "pytest", *_OPTIONS, f"--junitxml={report}", *_TESTS)
    env = checkout.env | {"PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(command, cwd=project, env=env, capture_output=True, text=True)
    assert report.exists(), done.stdout + done.stderr
    return {
        f"{case.get('classname')}::{case.get('name')}": "\n".join(
            outcome.text or outcome.tag
            for outcome in case
            if outcome.tag in ("failure", "error", "skipped")
        )
        for case in ElementTree.parse(report).iter("testcase")
    }

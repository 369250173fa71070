"""A served object fails its test if several of its runs share a variable that it changes."""

from __future__ import annotations

import asyncio
import importlib
from typing import TYPE_CHECKING, Any, Final

import pytest

import podwire
from tests.support.projects import importable

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=1, dns=False)]

FILES: Final = {
    "shop/__init__.py": "",
    "shop/plugin.py": "from shop.main import PLUGINS\nPLUGINS.append(__name__)",
    "shop/main.py": """
        import asyncio, sys
        from tests_of_shop.conftest import RESULTS

        path_importer_cache = sys.path_importer_cache
        SEEN = set()
        FLAGS = {"sale": False}
        PLUGINS = []

        async def main():
            await asyncio.to_thread(work)
            await asyncio.Event().wait()

        def work():
            SEEN.add("order")
    """,
    "tests_of_shop/conftest.py": "RESULTS = []",
    "tests_of_shop/tests/fakes.py": "RESULTS = []",
}


@pytest.fixture
def shop(tmp_path: Path) -> Iterator[Any]:
    with importable(tmp_path, FILES):
        yield importlib.import_module("shop.main")


async def test_replicas_must_not_share_a_changed_set(
    podwire_cluster: podwire.Cluster, shop: Any
) -> None:
    message = r'changed shop\.main\.SEEN, which .* serve\("shop\.main:main", …\).* shared=True'
    with pytest.raises(podwire.UsageError, match=message):
        async with podwire_cluster.serve(shop.main, name="shop", replicas=2):
            pass


async def test_a_restart_must_not_inherit_a_changed_set(
    podwire_cluster: podwire.Cluster, shop: Any
) -> None:
    async def serve_and_crash() -> None:
        async with podwire_cluster.serve(shop.main, name="shop"):
            async with podwire_cluster.crash("shop"):
                pass
            await podwire_cluster.wait("pod/shop")

    with pytest.raises(podwire.UsageError, match=r"shop\.main\.SEEN"):
        await serve_and_crash()


@pytest.mark.parametrize("options", [{}, {"replicas": 2, "shared": True}], ids=str)
async def test_a_single_run_and_intended_sharing_pass(
    podwire_cluster: podwire.Cluster, shop: Any, options: dict[str, Any]
) -> None:
    async with podwire_cluster.serve(shop.main, name="shop", **options):
        pass
    assert set(shop.SEEN) == {"order"}


async def test_changes_that_are_not_the_programs_state_pass(
    podwire_cluster: podwire.Cluster, shop: Any
) -> None:
    of_tests = [
        importlib.import_module(f"tests_of_shop.{each}") for each in ("conftest", "tests.fakes")
    ]

    async def main() -> None:
        importlib.import_module("shop.plugin")
        await asyncio.sleep(0)
        shop.path_importer_cache[f"/missing/{podwire.current_pod()}"] = None
        while not shop.FLAGS["sale"]:
            await asyncio.sleep(0.1)
        for each in of_tests:
            each.RESULTS.append("sale")
        await asyncio.Event().wait()

    async with (
        podwire_cluster.serve(main, name="shop", replicas=2),
        podwire_cluster.serve(shop.main, name="other"),
    ):
        shop.FLAGS["sale"] = True
        await podwire_cluster.until(lambda: len(of_tests[0].RESULTS) == 2)
    assert shop.PLUGINS
    assert shop.SEEN


async def test_an_import_string_cannot_be_shared(podwire_cluster: podwire.Cluster) -> None:
    with pytest.raises(podwire.UsageError, match="shared=True does not apply"):
        async with podwire_cluster.serve("shop.main:main", name="shop", shared=True):
            pass

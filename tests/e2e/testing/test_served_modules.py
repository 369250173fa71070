"""The modules of served code in real time, where the threads of pods run concurrently."""

from __future__ import annotations

import importlib
from typing import TYPE_CHECKING, Any, Final

import pytest

import podwire
from tests.support.projects import importable

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = [pytest.mark.e2e, pytest.mark.podwire(nodes=1, dns=False)]

FILES: Final = {
    "test_probe.py": "import threading\nSEEN, BOTH = [], threading.Barrier(2)",
    "shop/__init__.py": "",
    "shop/state.py": "import os\nPOD = os.environ['HOSTNAME']",
    "shop/main.py": """
        import importlib, threading
        from test_probe import BOTH, SEEN

        FLAGS, STARTS = {}, []

        def look():
            BOTH.wait(60)
            SEEN.append({importlib.import_module("shop.state").POD for _ in range(5000)})
            threading.Event().wait()

        def spin():
            STARTS.append(threading.get_ident())
            while not FLAGS:
                pass
            SEEN.append("stopped")
            threading.Event().wait()
    """,
}


@pytest.fixture
def seen(tmp_path: Path) -> Iterator[Any]:
    with importable(tmp_path, FILES):
        yield importlib.import_module("test_probe").SEEN


async def test_concurrent_threads_import_their_own_modules(
    podwire_cluster: podwire.Cluster, seen: list[set[str]]
) -> None:
    async with podwire_cluster.serve("shop.main:look", name="shop", replicas=2):
        await podwire_cluster.until(lambda: len(seen) == 2, timeout=60)
    assert sorted(map(sorted, seen)) == [["shop-0"], ["shop-1"]]


async def test_a_change_by_the_test_is_not_attributed_to_a_running_thread(
    podwire_cluster: podwire.Cluster, seen: list[str]
) -> None:
    shop = importlib.import_module("shop.main")

    async def serve() -> None:
        async with podwire_cluster.serve(shop.spin, name="shop", replicas=2):
            shop.FLAGS["stop"] = True
            await podwire_cluster.until(lambda: len(seen) == 2, timeout=60)

    with pytest.raises(podwire.UsageError, match=r"has changed shop\.main\.STARTS, which"):
        await serve()

"""``serve("shop.main:app")`` gives each container its own copies of the project's modules."""

from __future__ import annotations

import contextlib
import gc
import importlib
import os
import sys
import weakref
from typing import TYPE_CHECKING, Any, Final

import coverage
import prometheus_client
import pytest

import podwire
from tests.support.projects import importable

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping
    from pathlib import Path

    type Project = Callable[[Mapping[str, str]], Any]

pytestmark = [pytest.mark.slow, pytest.mark.podwire(time="virtual", nodes=1, dns=False)]

STATE: Final = """
    import os

    POD = os.environ.get("HOSTNAME")
    ORDERS = []
"""
SHOP: Final = """
    import asyncio

    from shop import state
    from test_probe import SEEN

    async def main():
        state.ORDERS.append("order")
        SEEN.append((state.POD, len(state.ORDERS)))
        await asyncio.Event().wait()
"""


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Project]:
    """Return a function that writes a project, and returns the list in its test file."""

    def write(files: Mapping[str, str]) -> Any:
        defaults = {"test_probe.py": "SEEN = []", "shop/__init__.py": "", "shop/state.py": STATE}
        stack.enter_context(importable(tmp_path, {**defaults, **files}))
        return importlib.import_module("test_probe").SEEN

    with contextlib.ExitStack() as stack:
        yield write


def shop_modules() -> dict[str, object]:
    return {name: each for name, each in sys.modules.items() if name.partition(".")[0] == "shop"}


async def test_each_replica_and_each_restart_begins_with_new_modules(
    podwire_cluster: podwire.Cluster, project: Project
) -> None:
    seen = project({"shop/main.py": SHOP})
    finders = list(sys.meta_path)
    async with podwire_cluster.serve("shop.main:main", name="shop", replicas=3):
        assert sorted(seen) == [("shop-0", 1), ("shop-1", 1), ("shop-2", 1)]
        async with podwire_cluster.crash("shop-1"):
            pass
        await podwire_cluster.until(lambda: len(seen) == 4)
    assert seen[-1] == ("shop-1", 1)
    assert shop_modules() == {}
    assert sys.meta_path == finders


async def test_the_test_keeps_its_own_modules(
    podwire_cluster: podwire.Cluster, project: Project
) -> None:
    project({"shop/main.py": SHOP, "shop/later.py": "from shop.state import ORDERS"})
    state = importlib.import_module("shop.state")
    state.ORDERS.append("of the test")
    async with podwire_cluster.serve("shop.main:main", name="shop"):
        assert importlib.import_module("shop.state").ORDERS is state.ORDERS
        later = importlib.import_module("shop.later")
    assert later.ORDERS == state.ORDERS == ["of the test"]
    assert shop_modules().keys() == {"shop", "shop.state", "shop.later"}
    assert sys.modules["shop.state"] is state
    assert type(sys.modules["shop.later"]) is type(sys)


METRICS: Final = """
    import argparse, asyncio

    import plugins, web_metrics
    from prometheus_client import Counter, generate_latest
    from test_probe import SEEN

    ORDERS = Counter("orders", "Orders")
    plugins.NAMES.append("shop")

    async def main():
        parser = argparse.ArgumentParser()
        parser.add_argument("--step", type=int, default=1)
        ORDERS.inc(parser.parse_args().step)
        web_metrics.REQUESTS.inc()
        lines = generate_latest().decode().splitlines()
        SEEN.append([*plugins.NAMES, *(each for each in lines if each.endswith("_total 1.0"))])
        await asyncio.Event().wait()
"""
LIBRARIES: Final = {
    "plugins.py": "NAMES = []",
    "web_metrics.py": "import prometheus_client as p; REQUESTS = p.Counter('requests', 'All')",
    "web_metrics-1.dist-info/RECORD": "web_metrics.py,,",
    "web_metrics-1.dist-info/METADATA": "Name: web-metrics\nRequires-Dist: prometheus-client>=0.8",
}


async def test_each_container_has_its_own_registries_and_none_of_pytests_arguments(
    podwire_cluster: podwire.Cluster,
    project: Project,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    installed = {f"site-packages/{name}": text for name, text in LIBRARIES.items()}
    seen = project({"shop/main.py": METRICS, **installed})
    monkeypatch.syspath_prepend(tmp_path / "site-packages")
    monkeypatch.setattr("sys.argv", ["bin/pytest", "-k", "shop"])
    async with podwire_cluster.serve(
        "shop.main:main", name="shop", replicas=2, separate=["plugins"]
    ):
        assert seen == [["shop", "requests_total 1.0", "orders_total 1.0"]] * 2
    assert sys.argv == ["bin/pytest", "-k", "shop"]
    assert prometheus_client.REGISTRY.get_sample_value("orders_total") is None
    wrong: list[tuple[Any, Any, str]] = [
        ("shop.main:main", "plugins", "must be a list"),
        ("shop.main:main", ["web-metrics"], "not an installed library"),
        (shop_modules, ["plugins"], "needs an import string"),
    ]
    for program, separate, message in wrong:
        with pytest.raises(podwire.UsageError, match=message):
            await podwire_cluster.serve(program, name="shop", separate=separate).__aenter__()


LOOKUPS: Final = """
    from __future__ import annotations

    import asyncio, dataclasses, importlib, pickle, sys, typing

    import pydantic
    import settings
    from test_probe import SEEN

    @dataclasses.dataclass
    class Order:
        item: Item
        limit: typing.ClassVar[int] = 1

    class Receipt(pydantic.BaseModel):
        item: Item

    class Item(pydantic.BaseModel):
        name: str

    def look():
        import shop.state
        from .plugins import late
        from shop.state import POD

        order = Order(Item(name="tea"))
        assert [each.name for each in dataclasses.fields(order)] == ["item"]
        assert typing.get_type_hints(Order)["item"] is Item
        assert type(Receipt(item={"name": "tea"}).item) is Item
        assert pickle.loads(pickle.dumps(order)) == order
        assert sys.modules[__name__].Item is Item
        by_name = importlib.import_module("shop.by_name")
        return {settings.POD, shop.state.POD, POD, late.POD, by_name.POD}

    async def main():
        await asyncio.sleep(0.2)
        in_threads = await asyncio.gather(*(asyncio.to_thread(look) for _ in range(3)))
        SEEN.append(look().union(*in_threads))
        await asyncio.Event().wait()
"""
LOOKUP_FILES: Final = {
    "shop/main.py": LOOKUPS,
    "settings.py": STATE,
    "shop/by_name.py": "import time; time.sleep(0.05); from shop.state import POD",
    "shop/plugins/late.py": "from ..state import *",  # in a namespace package
}


@pytest.mark.parametrize("is_imported", [False, True], ids=["new", "imported by the test"])
async def test_later_imports_and_lookups_find_the_containers_modules(
    podwire_cluster: podwire.Cluster, project: Project, *, is_imported: bool
) -> None:
    seen = project(LOOKUP_FILES)
    if is_imported:
        importlib.import_module("shop.main").look()
    async with podwire_cluster.serve("shop.main:main", name="shop", replicas=2):
        await podwire_cluster.until(lambda: len(seen) == 2)
    assert sorted(map(sorted, seen)) == [["shop-0"], ["shop-1"]]


async def test_a_proxy_imports_its_module_for_a_use_but_not_for_a_search(
    podwire_cluster: podwire.Cluster, project: Project
) -> None:
    project({"shop/main.py": SHOP})
    async with podwire_cluster.serve("shop.main:main", name="shop"):
        assert not hasattr(sys.modules["shop.main"], "__file__")
        assert not hasattr(sys.modules["shop.main"], "plugin_hook")
        assert sys.modules["shop.state"].ORDERS == []
    assert shop_modules().keys() == {"shop", "shop.state"}


async def test_a_module_can_replace_itself(
    podwire_cluster: podwire.Cluster, project: Project
) -> None:
    state = f"""{STATE}
    import sys, types
    sys.modules[__name__] = types.SimpleNamespace(POD=POD.upper(), ORDERS=[])
    """
    seen = project({"shop/main.py": SHOP, "shop/state.py": state})
    async with podwire_cluster.serve("shop.main:main", name="shop", replicas=2):
        assert sorted(seen) == [("SHOP-0", 1), ("SHOP-1", 1)]
    assert shop_modules() == {}


async def test_coverage_measures_the_real_file(
    podwire_cluster: podwire.Cluster, project: Project, tmp_path: Path
) -> None:
    project({"shop/main.py": SHOP})
    measurement = coverage.Coverage(data_file=None, config_file=False, include=f"{tmp_path}/*")
    with measurement.collect():
        async with podwire_cluster.serve("shop.main:main", name="shop"):
            pass
    _, statements, missing, _ = measurement.analysis(str(tmp_path / "shop/main.py"))
    assert (len(statements), missing) == (7, [])


async def test_circular_imports_work(podwire_cluster: podwire.Cluster, project: Project) -> None:
    state = f"{STATE}\n    from shop import main\n    MAIN = main"
    seen = project({"shop/main.py": SHOP, "shop/state.py": state})
    async with podwire_cluster.serve("shop.state:MAIN.main", name="shop", replicas=2):
        assert sorted(seen) == [("shop-0", 1), ("shop-1", 1)]


async def test_only_the_named_package_of_site_packages_is_copied(
    podwire_cluster: podwire.Cluster, project: Project, tmp_path: Path
) -> None:
    main = """
        import asyncio, library, test_probe
        from installed import state

        async def main():
            library.STARTS.append(1), state.ORDERS.append(1)
            test_probe.SEEN.append((len(library.STARTS), len(state.ORDERS)))
            await asyncio.Event().wait()
    """
    seen = project({})
    files = {"installed/__init__.py": main, "installed/state.py": STATE, "library.py": "STARTS=[]"}
    with importable(tmp_path / "site-packages", files):
        async with podwire_cluster.serve("installed:main", name="shop", replicas=2):
            assert seen == [(1, 1), (2, 1)]


async def test_variables_that_a_module_sets_stay_in_its_container(
    podwire_cluster: podwire.Cluster, project: Project
) -> None:
    main = """
        import asyncio, functools, os
        from test_probe import SEEN

        SEEN.append((os.getenv("SHOP_AT_IMPORT"), os.getenv("SHOP_CACHED")))
        os.environ["SHOP_AT_IMPORT"] = "set"

        @functools.cache
        def load():
            os.environ["SHOP_CACHED"] = "set"

        async def main():
            load()
            assert os.environ["SHOP_AT_IMPORT"] == "set"
            await asyncio.Event().wait()
    """
    seen = project({"shop/main.py": main})
    async with podwire_cluster.serve("shop.main:main", name="shop", replicas=2):
        assert "SHOP_AT_IMPORT" not in os.environ
    assert seen == [(None, None), (None, None)]


FINALIZED: Final = """
    from test_probe import SEEN

    class Journal:
        def __del__(self):
            SEEN.append("finalized")

    JOURNAL = Journal()
"""
FORGETFUL: Final = """
    import asyncio, importlib, weakref
    from test_probe import SEEN

    SEEN.append(weakref.ref(importlib.import_module("shop.journal").Journal))

    async def main():
        await asyncio.Event().wait()
"""


async def test_modules_are_freed_and_a_crash_skips_their_finalizers(
    podwire_cluster: podwire.Cluster, project: Project
) -> None:
    seen = project({"shop/main.py": FORGETFUL, "shop/journal.py": FINALIZED})
    async with podwire_cluster.serve("shop.main:main", name="shop"):
        async with podwire_cluster.crash("shop"):
            pass
        await podwire_cluster.until(lambda: len(seen) == 2)

    def are_freed() -> bool:
        gc.collect()
        return all(each() is None for each in seen if isinstance(each, weakref.ref))

    await podwire_cluster.until(are_freed, timeout=5)
    assert seen.count("finalized") == 1


@pytest.mark.parametrize(
    ("text", "source", "error", "message"),
    [
        ("shop.main", "", podwire.UsageError, "expected 'MODULE:ATTRIBUTE'"),
        ("shop.main:create()", "", podwire.UsageError, "without parentheses"),
        ("shop.mian:app", "", podwire.UsageError, "there is no module 'shop.mian'"),
        ("shop.main:a.b", "a = 1", podwire.UsageError, "has no attribute 'a.b'"),
        ("shop.main:app", "app = 1", podwire.UsageError, "1 cannot be served"),
        ("shop.main:app", "app = 'shop.main:app'", podwire.UsageError, "names a string"),
        ("shop.main:app", "async def app(r, w): ...", podwire.UsageError, "pass port="),
        ("shop.main:app", "import shop_extras", ModuleNotFoundError, "'shop_extras'"),
        ("shop.main:app", "import os; os.environ['SHOP_URL']", KeyError, "failed to start"),
    ],
)
async def test_a_bad_string_or_module_fails_the_start(
    podwire_cluster: podwire.Cluster,
    project: Project,
    text: str,
    source: str,
    error: type[Exception],
    message: str,
) -> None:
    project({"shop/main.py": source})
    with pytest.raises(error, match=message):
        async with podwire_cluster.serve(text, name="shop"):
            pass
    assert shop_modules() == {}


async def test_an_attribute_error_of_a_later_copy_is_not_swallowed(
    podwire_cluster: podwire.Cluster, project: Project
) -> None:
    project({"shop/main.py": "import podwire\nif podwire.current_pod(): podwire.missing_name"})
    importlib.import_module("shop.main")
    with pytest.raises(ImportError, match="missing_name"):
        async with podwire_cluster.serve("shop.main:app", name="shop"):
            pass


async def test_a_rejected_call_during_the_import_fails_the_test_even_if_it_is_caught(
    podwire_cluster: podwire.Cluster, project: Project
) -> None:
    state = f"""{STATE}
    import contextlib, socket
    with contextlib.suppress(Exception):
        socket.getaddrinfo("cache", 6379)
    """
    project({"shop/main.py": SHOP, "shop/state.py": state})
    with pytest.raises(podwire.UsageError, match="Rejected call"):
        async with podwire_cluster.serve("shop.main:main", name="shop"):
            pass


def test_a_seed_repeats_what_modules_draw_during_their_import(project: Project) -> None:
    state = "import random, uuid\nPOD, ORDERS = (uuid.uuid4(), random.random()), []"
    seen = project({"shop/main.py": SHOP, "shop/state.py": state})

    async def main() -> None:
        async with (
            podwire.Cluster(time="virtual", nodes=1, dns=False) as cluster,
            cluster.serve("shop.main:main", name="shop", replicas=2),
        ):
            pass

    for _ in range(2):
        podwire.run(main, time="virtual", seed=7)
    assert seen[0] != seen[1]
    assert seen[:2] == seen[2:]

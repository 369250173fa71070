"""Which functions load settings only once."""

from __future__ import annotations

import os
import textwrap
from typing import TYPE_CHECKING, Any

import pytest

from podwire import UsageError
from podwire.testing.instances.thread_exit import run_killable
from podwire.testing.serving import loaded_settings
from podwire.testing.serving.environment import ENVIRONMENT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.support.bare_pods import Pod

    Run = Callable[[str, Callable[[], object]], str | None]

VARIABLE = "SHOP_DB"
PRELUDE = """
import functools, os, threading, podwire
done, seen = False, []
def write():
    os.environ.setdefault("SHOP_DB", podwire.current_pod())
"""
ONCE = {
    "cache": """
        @functools.cache
        def load(): write()
    """,
    "cached method": """
        def create():
            class Settings:
                @functools.cache
                def load(self): write()
            return Settings()
        load = lambda settings=create(): settings.load()
    """,
    "cached class method": """
        class Settings:
            @classmethod
            @functools.cache
            def load(cls): write()
        load = lambda: Settings.load()
    """,
    "cached closure": """
        def create():
            cached = functools.cache(lambda: write())
            return lambda: cached()
        load = create()
    """,
    "cached property": """
        class Settings:
            @functools.cached_property
            def values(self): write()
        load = lambda settings=Settings(): settings.values
    """,
    "global": """
        def load():
            global done
            if not done:
                done = True
                write()
            os.environ["SHOP_DB"]
    """,
    "attribute": """
        def load():
            if not hasattr(load, "done"):
                write()
                load.done = True
    """,
    "container": """
        def load():
            if not seen:
                write()
                seen.append(1)
    """,
    "closure": """
        def once(function, calls):
            def call():
                if not calls:
                    calls.append(function())
            return call
        load = once(write, [])
    """,
    "metaclass": """
        class Singleton(type):
            known = {}
            def __call__(cls):
                if cls not in cls.known:
                    cls.known[cls] = write()
        class load(metaclass=Singleton): pass
    """,
    "container of an object": """
        class Settings:
            def __init__(self): self.data = {}
            def load(self):
                if not self.data:
                    self.data.update(a=write())
        load = Settings().load
    """,
    "failed lookup": """
        def load():
            try:
                return seen[0]
            except IndexError:
                seen.append(write())
    """,
    "event": """
        loaded = threading.Event()
        def load():
            if not loaded.is_set(): write(); loaded.set()
    """,
}
EACH_TIME = {
    "plain": "load = write",
    "counted": """
        def load():
            global done
            seen.append(1)
            write()
            if not done:
                done = True
    """,
    "conditional": """
        def load():
            if not done and not seen:
                write()
    """,
    "decorated": """
        @functools.singledispatch
        def dispatch(_): write()
        load = lambda: dispatch(1)
    """,
}


def loader(source: str, file: str = "<stdin>") -> Any:
    variables: dict[str, Any] = {}
    exec(compile(PRELUDE + textwrap.dedent(source), file, "exec"), variables)
    return variables["load"]


@pytest.fixture
def run(start: Callable[[str], Pod], monkeypatch: pytest.MonkeyPatch) -> Iterator[Run]:
    """Return a function that runs code in a new instance, and returns the variable there."""

    def run(name: str, function: Callable[[], object]) -> Any:
        pod = start(name)
        pod(run_killable, pod.instance, function)
        return pod(dict, os.environ).get(VARIABLE)

    monkeypatch.setattr(loaded_settings, "_SETTINGS", {})
    monkeypatch.setattr(loaded_settings, "_PRIVATE", {})
    with ENVIRONMENT.installed():
        yield run


@pytest.mark.parametrize("kind", ONCE)
def test_replicas_and_restarts_inherit_what_is_loaded_once(run: Run, kind: str) -> None:
    load = loader(ONCE[kind])
    assert [run(pod, load) for pod in ("shop-0", "shop-1", "shop-0")] == ["shop-0"] * 3
    assert "SHOP_DB" not in os.environ


@pytest.mark.parametrize("kind", ["cache", "global"])
def test_an_installed_package_can_have_a_loader(run: Run, kind: str) -> None:
    load = loader(ONCE[kind], "/site-packages/shop.py")
    assert run("shop-0", load) == run("shop-1", load) == "shop-0"


@pytest.mark.parametrize("kind", EACH_TIME)
def test_other_variables_stay_private(run: Run, kind: str) -> None:
    load = loader(EACH_TIME[kind])
    assert [run("shop-0", load), run("shop-1", load)] == ["shop-0", "shop-1"]
    assert run("shop-0", int) is None


def test_a_loader_that_runs_again_replaces_its_settings(run: Run) -> None:
    load = loader(ONCE["cache"])
    run("shop-0", load)
    load.cache_clear()
    assert run("shop-1", load) == run("shop-2", load) == "shop-1"


def test_another_program_keeps_its_defaults(run: Run) -> None:
    def like_dotenv() -> None:
        if "SHOP_DB" not in os.environ:
            os.environ["SHOP_DB"] = "own"

    shop, billing = loader(ONCE["cache"]), loader(ONCE["global"])
    for replica in range(2):
        assert run(f"shop-{replica}", shop) == "shop-0"
        assert run(f"billing-{replica}", billing) == "billing-0"
    assert run("mail", like_dotenv) == "own"


def test_another_program_inherits_only_from_a_loader_that_it_refers_to(run: Run) -> None:
    load = loader(ONCE["cache"])
    related = loader("def load():\n    os.environ['SHOP_DB']", "/app/worker.py")
    unrelated: dict[str, Any] = {"os": os}
    exec(compile("def main():\n    os.getenv('SHOP_DB')", "/app/mail.py", "exec"), unrelated)
    run("shop-0", load)
    assert run("worker", related) == "shop-0"
    with pytest.raises(UsageError, match=r"'SHOP_DB', which load\(\) has set in default/shop"):
        run("mail", unrelated["main"])


def test_the_test_overrides_inherited_settings(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    run("shop-0", loader(ONCE["cache"]))
    monkeypatch.setenv("SHOP_DB", "1")
    assert run("shop-1", int) == "1"


def test_missing_a_private_variable_is_explained(run: Run) -> None:
    load = loader("""
        def load():
            if podwire.current_pod() == "shop-0":
                write()
            os.environ["SHOP_DB"]
    """)
    run("shop-0", load)
    with pytest.raises(KeyError, match=r"Another instance .* has set this variable at <stdin>:5"):
        run("shop-1", load)
    with pytest.raises(KeyError) as raised:
        run("mail", load)
    assert not hasattr(raised.value, "__notes__")

"""Which functions load settings only once, and which handle an exception."""

from __future__ import annotations

import asyncio
import contextlib
import os
import sys
import textwrap
from typing import TYPE_CHECKING, Any

import pytest

from podwire.emulator.testing.instances.thread_exit import run_killable
from podwire.emulator.testing.serving import control_flow, loaded_settings
from podwire.emulator.testing.serving.environment import ENVIRONMENT

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.support.bare_pods import Pod

    Run = Callable[[str, Callable[[], object]], str | None]

PRELUDE = """
import functools, os, podwire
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
        return pod(dict, os.environ).get("SHOP_DB")

    monkeypatch.setattr(loaded_settings, "_SETTINGS", {})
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


def test_another_program_keeps_its_defaults(run: Run, caplog: pytest.LogCaptureFixture) -> None:
    def like_dotenv() -> None:
        if "SHOP_DB" not in os.environ:
            os.environ["SHOP_DB"] = "own"

    def require() -> None:
        assert "SHOP_DB" in os.environ

    shop, billing = loader(ONCE["cache"]), loader(ONCE["global"])
    for replica in range(2):
        assert run(f"shop-{replica}", shop) == "shop-0"
        assert run(f"billing-{replica}", billing) == "billing-0"
    assert run("mail", like_dotenv) == "own"
    assert not caplog.text
    assert run("worker", require) == "billing-0"
    assert "that load() has set in default/billing" in caplog.text


@pytest.mark.parametrize(("name", "expected"), [("SHOP_DB", "1"), ("PODWIRE_STRICT_SERVE", None)])
def test_the_test_overrides_inherited_settings(
    run: Run, monkeypatch: pytest.MonkeyPatch, name: str, expected: str | None
) -> None:
    run("shop-0", loader(ONCE["cache"]))
    monkeypatch.setenv(name, "1")
    assert run("shop-1", int) == expected


@pytest.mark.parametrize("call", ["call()", "await wait()"])
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ("{}", False),
        ("with contextlib.nullcontext(): {}", False),
        ("try: {}\nfinally: int()", False),
        ("try: {}\nexcept OSError: sys.exit('already running')", False),
        ("try: {}\nexcept OSError as error: raise RuntimeError from error", False),
        ("try: int()\nexcept OSError: pass\n{}", False),
        ("with contextlib.suppress(OSError): {}", True),
        ("try: {}\nexcept OSError: return", True),
        ("try: {}\nexcept KeyError: raise\nexcept OSError: pass", True),
        ("try: {}\nexcept OSError as error:\n if error.errno != 11: raise", True),
        ("try:\n with contextlib.nullcontext(): {}\nexcept OSError: pass", True),
    ],
)
def test_whether_a_frame_may_handle_an_exception(body: str, expected: bool, call: str) -> None:
    results = []

    def inspect(depth: int = 1) -> None:
        results.append(control_flow.may_handle_exception(sys._getframe(depth)))

    async def wait() -> None:
        await asyncio.sleep(0)
        inspect(2)

    variables: dict[str, Any] = {"call": inspect, "wait": wait, "contextlib": contextlib}
    exec(f"async def main():\n{textwrap.indent(body.format(call), ' ')}", variables)
    asyncio.run(variables["main"]())
    assert results == [expected]

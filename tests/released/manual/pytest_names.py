"""The options, settings and fixtures of the pytest plugin, and the arguments of its marker."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from podwire import pytest_plugin
from tests.released.manual.upgrade_steps import Difference

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    import pytest

    from tests.released.checkout import Checkout


def record(checkout: Checkout) -> dict[str, list[str]]:
    text = (checkout.path / "docs/python-api.md").read_text().partition("\n## pytest fixtures")[2]
    return {
        "options": re.findall(r"^\| `(--[\w-]+)", text, re.MULTILINE),
        "settings": re.findall(r"ini setting `(\w+)`", text),
        "fixtures": re.findall(r"^### (\w+)", text, re.MULTILINE),
        "marker": re.findall(r"(\w+)=…", text),
    }


def differences(recorded: dict[str, list[str]], config: pytest.Config) -> Iterator[Difference]:
    """Compare with a run of pytest that has loaded the plugin."""
    for kind, read in (("options", config.getoption), ("settings", config.getini)):
        for name in recorded[kind]:
            if not _is_known(read, name):
                yield Difference(name, f"it is gone from pytest's {kind}")
    for name in recorded["fixtures"]:
        if not hasattr(pytest_plugin, name):
            yield Difference(name, "the fixture is gone")
    marker = " ".join(each for each in config.getini("markers") if each.startswith("podwire("))
    for name in recorded["marker"]:
        if not re.search(rf"\b{name}=", marker):
            yield Difference(f"pytest.mark.podwire({name}=)", "the marker's help lacks it")


def _is_known(read: Callable[[str], object], name: str) -> bool:
    try:
        read(name)
    except ValueError:
        return False
    return True

"""The stand-ins for the modules of features."""

from __future__ import annotations

import inspect

import pytest

from podwire import features


def test_only_a_public_name_imports_the_module(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(features.FEATURES, "missing", ("emulator.missing",))
    module = features.deferred("emulator.missing")
    assert inspect.unwrap(module) is module
    with pytest.raises(ModuleNotFoundError):
        module.run()


def test_a_module_that_load_would_miss_is_rejected() -> None:
    with pytest.raises(LookupError, match="not the entry of a feature"):
        features.deferred("emulator.base.errors")

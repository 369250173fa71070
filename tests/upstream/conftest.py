"""Fixtures of the tests with the real control plane."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tests.e2e.conftest import home

if TYPE_CHECKING:
    from collections.abc import Iterator

__all__ = ["home"]


@pytest.fixture(autouse=True, scope="module")
def _default_garbage_collection() -> Iterator[None]:
    """Withhold the tests' tuning of kubectl: kube-apiserver would collect garbage all the time."""
    with pytest.MonkeyPatch.context() as patch:
        for name in ("GOGC", "GOMEMLIMIT"):
            patch.delenv(name, raising=False)
        yield

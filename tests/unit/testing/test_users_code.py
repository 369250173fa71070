"""No file of Podwire counts as the code under test."""

from __future__ import annotations

import os
from pathlib import Path

import podwire
from podwire.testing.instances.errors import is_users

PACKAGE = Path(podwire.__file__).parent


def test_no_module_of_the_package_is_the_users() -> None:
    paths = [
        os.path.join(directory, name)
        for directory, _, names in os.walk(PACKAGE, followlinks=True)
        for name in names
        if name.endswith(".py")
    ]
    assert str(PACKAGE / "assertion_rewriting.py") in paths
    assert [path for path in paths if is_users(path)] == []


def test_a_frame_of_a_compiled_module_is_not_the_users() -> None:
    assert not is_users("podwire/emulator/net/stack/kernel.py")


def test_the_files_next_to_the_package_are_the_users() -> None:
    assert is_users(__file__)
    assert is_users(f"{PACKAGE}_tests/test_shop.py")
    assert is_users(str(PACKAGE.parent / "shop.py"))

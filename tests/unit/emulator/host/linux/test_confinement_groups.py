"""The groups that a real container's process gets, with mocks for the system calls."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from podwire.emulator.host.linux import confinement

FILES = {"/etc/passwd": "web:x:10:10::/:/bin/sh", "/etc/group": "web:x:10:\nstaff:x:50:web"}


@pytest.mark.parametrize(("is_strict", "groups"), [(False, [7, 10, 50]), (True, [7, 10])])
def test_strict_drops_the_groups_of_the_image(
    monkeypatch: pytest.MonkeyPatch, is_strict: bool, groups: list[int]
) -> None:
    system = Mock(**{"uname.return_value.machine": "x86_64"})
    monkeypatch.setattr(confinement, "os", system)
    monkeypatch.setattr(confinement, "calls", Mock())
    monkeypatch.setattr(confinement, "_read", FILES.__getitem__)
    monkeypatch.setattr(confinement, "is_known", lambda kind, number: True)
    confinement.confine(confinement.Rights("web", [7], (), has_users=True, is_strict=is_strict))
    system.setgroups.assert_called_once_with(groups)

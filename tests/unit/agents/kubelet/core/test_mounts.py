"""The mounts of a real container, and their order."""

from __future__ import annotations

from podwire.agents.kubelet.core.mounts import in_mount_order, nested_mount_points
from podwire.emulator.host.linux.core.binds import FROM_IMAGE, Bind


def order(mounted: list[str], volumes: list[str]) -> list[tuple[str, str]]:
    binds = [Bind("pod", "", path, False) for path in mounted]
    return [(each.path, each.source) for each in in_mount_order(binds, volumes)]


def test_a_mount_replaces_a_volume_at_its_path_however_that_is_spelled() -> None:
    assert order(["/data"], ["/data", "/data/", "data", "//data", "../data"]) == [("/data", "pod")]


def test_deeper_mounts_and_volumes_come_later() -> None:
    assert order(["/a/b/c", "/a"], ["a/b"]) == [
        ("/a", "pod"),
        ("/a/b", FROM_IMAGE),
        ("/a/b/c", "pod"),
    ]


def test_a_volume_needs_mount_points_only_for_the_mounts_directly_inside_it() -> None:
    assert nested_mount_points("/a", ["/a", "/ab", "/a/b/c", "/a/b/c/d", "/a/e"]) == ["b/c", "e"]

"""Suggested commands name their cluster."""

from __future__ import annotations

import pytest

from podwire.emulator.base.commands import for_cluster


@pytest.mark.parametrize(
    "named",
    [
        "Fix: podwire exec --name lab node-1 -- ip link && podwire heal --name lab",
        "it hangs (podwire hang); 'podwire heal --name lab node-1' restores it",
        "the link is cut (podwire heal --name lab)",
        "'podwire nodes add --name lab node-2' adds it (see 'podwire nodes add --help')",
        "it was started with 'podwire up'; run kubectl get pods",
        "start one with 'podwire up --name lab', or 'podwire up --name lab --fresh'",
        "'podwire machines remove --name lab b' (see 'podwire machines --name lab')",
        "podwire machines join HOST",
    ],
)
def test_commands_get_the_name_once_and_only_for_another_cluster(named: str) -> None:
    plain = named.replace(" --name lab", "")
    assert for_cluster(plain, "lab") == for_cluster(named, "lab") == named
    assert for_cluster(plain, "podwire") == plain


@pytest.mark.parametrize("cluster", ["podwire", "other"])
def test_commands_name_every_cluster_if_the_shell_has_selected_one(
    cluster: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_CLUSTER", "other")
    assert for_cluster("run 'podwire down'", cluster) == f"run 'podwire down --name {cluster}'"

"""Which cluster gets which 127.X.0.0/16."""

from __future__ import annotations

import os
import socket
import threading
from typing import TYPE_CHECKING

import pytest

from podwire.cluster.spec import plan
from podwire.cluster.spec.plan import preferred_range
from podwire.cluster.state import loopback_ranges
from podwire.cluster.state.loopback_ranges import claim_free_range, share_range
from podwire.emulator.base.errors import UsageError
from tests.support.loopback import OWN_RANGE
from tests.support.terminals import name_with_free_block

if TYPE_CHECKING:
    from pathlib import Path

# One for each worker process of pytest.
NAME = f"blocks-{os.getpid()}"


@pytest.fixture(params=["", "shared"])
def _underlay(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """With a loopback address for every node, and with one for all."""
    monkeypatch.setenv("PODWIRE_UNDERLAY", request.param)


@pytest.fixture
def homes(tmp_path: Path) -> tuple[Path, Path]:
    """Directories of two clusters with the same name."""
    made = tmp_path / "a", tmp_path / "b"
    for directory in made:
        directory.mkdir()
    return made


@pytest.mark.usefixtures("_underlay")
def test_components_share_a_loopback_range_only_within_one_directory(
    homes: tuple[Path, Path],
) -> None:
    block, claim = claim_free_range(NAME)
    claim.close()
    first = share_range(block, homes[0])
    second = share_range(block, homes[0])
    first.close()
    with pytest.raises(UsageError, match="choose another name with --cluster"):
        share_range(block, homes[1])
    third = share_range(block, homes[0])
    # Nor does a whole cluster take it.
    other, claim = claim_free_range(NAME)
    assert other != block
    for each in (second, third, claim):
        each.close()


@pytest.mark.usefixtures("_underlay")
def test_components_do_not_take_the_loopback_range_of_a_whole_cluster(
    homes: tuple[Path, Path],
) -> None:
    block, claim = claim_free_range(NAME)
    with pytest.raises(UsageError, match="in use by another cluster"):
        share_range(block, homes[0])
    # The one that failed holds nothing.
    claim.close()
    share_range(block, homes[1]).close()


def test_a_program_bound_to_the_port_on_all_addresses_is_reported(
    homes: tuple[Path, Path], monkeypatch: pytest.MonkeyPatch
) -> None:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as program:
        program.bind(("0.0.0.0", 0))
        port = program.getsockname()[1]
        monkeypatch.setattr(plan, "CLAIM_PORT", port)
        assert plan.claim_address(77) == ("127.77.0.1", plan.SECOND_CLAIM_PORT)
        monkeypatch.setattr(plan, "SECOND_CLAIM_PORT", port)
        told = f"another program is bound to UDP port {port} on all addresses"
        with pytest.raises(UsageError, match=told):
            claim_free_range(NAME)
        with pytest.raises(UsageError, match=told):
            share_range(preferred_range(NAME), homes[0])


def test_the_range_of_a_test_process_stays_claimed() -> None:
    assert loopback_ranges.try_claim(OWN_RANGE) is None


def test_two_clusters_with_one_name_get_different_loopback_ranges() -> None:
    name = name_with_free_block("two")
    first, claim = claim_free_range(name)
    second, other = claim_free_range(name)
    with claim, other:
        assert first == preferred_range(name) != second


def test_a_killed_cluster_gets_its_loopback_range_back_from_its_last_process() -> None:
    name = f"again{os.getpid()}"
    block, held = loopback_ranges.claim_free_range(name)
    threading.Timer(0.2, held.close).start()
    again, claim = loopback_ranges.claim_free_range(name, last=block)
    claim.close()
    assert again == block


@pytest.mark.parametrize(("value", "count"), [("", 0), ("shared", 0), ("shard", 1)])
def test_only_an_unknown_underlay_causes_a_warning(
    value: str, count: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_UNDERLAY", value)
    assert [repr(value) in text for text in plan.underlay_warnings()] == [True] * count


def test_a_new_cluster_avoids_the_range_of_a_stored_one_that_spans_machines(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    usual, claim = claim_free_range(NAME)
    claim.close()
    for name, record in (("spanning", f'{{"block": {usual}}}'), ("damaged", "[]")):
        (tmp_path / name).mkdir()
        (tmp_path / name / "roster.json").touch()
        (tmp_path / name / "cluster.json").write_text(record)
    assert not loopback_ranges.reserved_ranges("spanning")
    found, claim = claim_free_range(NAME, reserved=loopback_ranges.reserved_ranges(NAME))
    claim.close()
    assert found != usual

"""The network's fields in the cluster file, and the keys that a node keeps."""

from __future__ import annotations

import base64
import logging
import random
from typing import TYPE_CHECKING

import pytest

from podwire.agents.gossip.core.settings import PROFILES
from podwire.agents.gossip.network import Gossip
from podwire.agents.gossip.parts.go_flags import FlagError, parse_flags
from podwire.agents.gossip.parts.keys import KeyFile, generated_key
from podwire.emulator.base.errors import UsageError
from podwire.emulator.cluster.spec.cluster_file import load_spec

if TYPE_CHECKING:
    from pathlib import Path

OLD, NEW = bytes(16), bytes(range(32))


def read(fields: str) -> Gossip:
    network = load_spec(f"network: {{type: gossip, {fields}}}").network
    assert isinstance(network, Gossip)
    return network


def test_all_fields_are_read() -> None:
    assert (read("").serf, read("").profile, read("").encryption) == (True, "lan", False)
    one, other = (base64.b64encode(key).decode() for key in (OLD, NEW))
    network = read(f"serf: false, profile: fast, encryption: ['{one}', '{other}']")
    assert (network.serf, network.profile, network.encryption) == (False, "fast", (OLD, NEW))
    assert read(f"encryption: '{other}'").encryption == (NEW,)
    assert read("encryption: true").encryption is True


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ("encryption: secret", r"network\.encryption: expected true, false, or keys of 16, 24"),
        ("encryption: [5]", r"network\.encryption: expected"),
        ("encryption: []", r"network\.encryption: the list is empty"),
        ("profile: slow", r"network\.profile: 'slow' is not one of lan, wan, local, fast"),
        ("serf: maybe", r"network\.serf: expected true or false"),
        ("key: x", r"network\.key: unknown field \(known: .*encryption"),
    ],
)
def test_an_error_names_the_field_and_never_the_key(fields: str, reason: str) -> None:
    with pytest.raises(UsageError, match=reason) as raised:
        read(fields)
    assert "secret" not in str(raised.value)


def test_a_node_keeps_its_saved_keys_until_the_cluster_file_changes_them(
    tmp_path: Path,
) -> None:
    path, log, rng = tmp_path / "var/keys.json", logging.getLogger("test"), random.Random(0)
    file = KeyFile(path, [OLD], log)
    assert file.open(rng).keys == (OLD,)
    file.save([NEW])
    assert path.stat().st_mode & 0o777 == 0o600
    assert KeyFile(path, [OLD], log).open(rng).keys == (NEW,)
    assert KeyFile(path, [NEW, OLD], log).open(rng).keys == (NEW, OLD)
    path.write_text("{")
    assert KeyFile(path, [OLD], log).open(rng).keys == (OLD,)
    assert len(generated_key("token")) == 32
    assert generated_key("token") != generated_key("other")


def test_profiles_are_serf_s() -> None:
    assert PROFILES["lan"].suspicion_s(50, 2, 2) == pytest.approx(6.8, abs=0.01)
    assert PROFILES["wan"].transmit_limit(5) == 4
    assert PROFILES["local"].probe_timeout_s == 0.2


def test_options_are_read_as_go_does() -> None:
    flags = {"list": False, "key": "", "tag": []}
    found = parse_flags(["-list", "--key", "a", "-tag=x=1", "-tag", "y", "rest", "-list"], flags)
    assert found.values == {"list": True, "key": "a", "tag": ["x=1", "y"]}
    assert found.arguments == ("rest", "-list")
    assert parse_flags(["-list=false", "--", "-x"], flags).arguments == ("-x",)
    for argv, reason in (
        (["-no"], "flag provided but not defined: -no"),
        (["-key"], "flag needs an argument: -key"),
        (["-list=2"], 'invalid boolean value "2" for -list'),
    ):
        with pytest.raises(FlagError, match=reason):
            parse_flags(argv, flags)

"""Weave's fields in the cluster file."""

from __future__ import annotations

import pytest

from podwire.agents.weave.network import Weave
from podwire.cluster.spec.cluster_file import load_spec
from podwire.emulator.base.errors import UsageError


def test_all_fields() -> None:
    text = "{type: weave, podCIDR: 10.0.0.0/16, joining: inOrder, seed: 7, password: x, mtu: 1400}"
    network = load_spec(f"network: {text}").network
    assert isinstance(network, Weave)
    assert str(network.pod_cidr) == "10.0.0.0/16"
    assert (network.joining, network.seed, network.mtu) == ("inOrder", 7, 1400)
    assert network.password == "x"
    # It is not shown by chance.
    assert "password" not in repr(network)


def test_defaults_are_those_of_upstream() -> None:
    network = load_spec("network: weave").network
    assert isinstance(network, Weave)
    assert (str(network.pod_cidr), network.mtu) == ("10.32.0.0/12", 1376)
    assert (network.joining, network.seed, network.password) == ("together", None, "")


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ("joining: first", "network.joining: 'first' is not one of together, inOrder"),
        ("seed: x", "network.seed: expected a number, found a string"),
        ("seed: -1", "network.seed: must be between 0"),
        ("mtu: 100", "network.mtu: must be between 576 and 65535, got 100"),
        ("password: 5", "network.password: expected a string, found 5"),
        (f"password: {'x' * 300}", "network.password: more than 256 bytes"),
        ("podCIDR: 10.0.0.0/30", "network.podCIDR: 10.0.0.0/30 has 4 addresses, too few for 3"),
        ("subnetLen: 24", r"network.subnetLen: unknown field \(known: .*joining, seed"),
    ],
)
def test_errors_name_the_field(fields: str, message: str) -> None:
    with pytest.raises(UsageError, match=message):
        load_spec(f"network: {{type: weave, {fields}}}")

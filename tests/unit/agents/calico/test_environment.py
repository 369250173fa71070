"""How calico-node reads its environment."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.agents.calico.felix.core.model import Host, Settings
from podwire.agents.calico.felix.core.state_reader import read_state
from podwire.agents.calico.network import Calico
from podwire.agents.calico.node.environment import (
    FELIX_FIELDS,
    VARIABLES,
    Environment,
    read_environment,
    variables_of,
)
from podwire.agents.calico.node.startup import default_pool
from podwire.agents.calico.node.system_pod import COMMAND, environment_of
from podwire.agents.calico.node.variable_reasons import unused_variables
from podwire.agents.calico.resources.validation.resource import checked
from podwire.agents.calico.settings import MODES, FirstPool
from podwire.emulator.base.errors import UsageError
from podwire.emulator.net.addr import Prefix

V4, V6, OTHER = map(Prefix.parse_any, ("10.244.0.0/16", "fd00:1::/56", "10.50.0.0/16"))
PLAIN4, PLAIN6 = (
    FirstPool(V4, 26, "Never", "Never", True),
    FirstPool(V6, 122, "Never", "Never", False),
)
POOL = "CALICO_IPV4POOL_"


def read(**env: str) -> Environment:
    return read_environment(env, (V4, V6))


def felix_settings(env: dict[str, str], version: int = 4) -> Settings:
    return read_state({}, "node", Host(overrides=dict(read(**env).felix)), version).settings


def test_the_defaults_are_the_pod_ranges_without_a_tunnel() -> None:
    assert read() == Environment((PLAIN4, PLAIN6), "", {})
    assert read().runs_bird


@pytest.mark.parametrize(
    ("name", "text", "changed"),
    [
        ("CIDR", "10.50.1.2/16", {"cidr": OTHER}),
        ("IPIP", "cross-subnet", {"ipip_mode": "CrossSubnet"}),
        ("IPIP", "Off", {}),
        ("VXLAN", "ALWAYS", {"vxlan_mode": "Always"}),
        ("BLOCK_SIZE", "20", {"block_size": 20}),
        ("BLOCK_SIZE", "32", {"block_size": 32}),
        ("NAT_OUTGOING", "No", {"nat_outgoing": False}),
        ("DISABLE_BGP_EXPORT", "anything", {"disable_bgp_export": True}),
        ("NODE_SELECTOR", "has(x)", {"node_selector": "has(x)"}),
    ],
)
def test_a_variable_sets_its_field(name: str, text: str, changed: dict[str, object]) -> None:
    assert read(**{POOL + name: text}).pools == (PLAIN4._replace(**changed), PLAIN6)


def test_pools_can_be_left_out() -> None:
    assert read(NO_DEFAULT_POOLS="True").pools == ()
    assert read(CALICO_IPV4POOL_CIDR="none").pools == (PLAIN6,)
    found = read_environment({"CALICO_IPV6POOL_CIDR": str(V6)}, [V4])
    assert found.pools == (PLAIN4,)
    assert "the cluster has no IPv6" in found.ignored[0]


@pytest.mark.parametrize(
    ("env", "message"),
    [
        ({POOL + "CIDR": "10.0.0.1"}, "Invalid CIDR specified in CALICO_IPV4POOL_CIDR '10.0.0.1'"),
        ({POOL + "CIDR": str(V6)}, "Invalid CIDR specified"),
        ({POOL + "CIDR": "10.0.0.0/28"}, "IP pool size is too small"),
        ({POOL + "VXLAN": "yes"}, "Unrecognized VXLAN mode"),
        ({POOL + "VXLAN": "Always", POOL + "IPIP": "Always"}, "Cannot enable both"),
        ({POOL + "BLOCK_SIZE": "/26"}, "Unable to convert blocksize to int"),
        ({"CALICO_IPV6POOL_BLOCK_SIZE": "26"}, "Invalid blocksize 26 for version 6"),
        ({POOL + "NODE_SELECTOR": "a ="}, "Invalid node selector 'a =' for version 4"),
        ({POOL + "CIDR": str(V4), "NO_DEFAULT_POOLS": "true"}, "Invalid configuration"),
        ({"FELIX_CHAININSERTMODE": "first"}, "unknown option"),
    ],
)
def test_an_error_names_its_variables(env: dict[str, str], message: str) -> None:
    with pytest.raises(UsageError, match=message) as caught:
        read(**env)
    assert all(name in str(caught.value) for name in env)


@pytest.mark.parametrize(("backend", "runs"), [("vxlan", False), ("none", False), ("other", True)])
def test_only_two_backends_run_no_bird(backend: str, runs: bool) -> None:
    found = read(CALICO_NETWORKING_BACKEND=backend)
    assert (found.runs_bird, bool(found.ignored)) == (runs, backend == "none")


FELIX = {
    "FELIX_CHAININSERTMODE": ("append", "insert", False),
    "FELIX_DEFAULTENDPOINTTOHOSTACTION": ("return", "endpoint_to_host", "RETURN"),
    "FELIX_IPINIPENABLED": ("0", "ipip_enabled", False),
    "FELIX_IPINIPMTU": ("1300", "ipip_mtu", 1300),
    "FELIX_IPV6SUPPORT": ("false", "is_enabled", False),
    "FELIX_LOGPREFIX": ("seen", "log_prefix", "seen"),
    "FELIX_NATOUTGOINGRANDOMFULLY": ("f", "random_fully", False),
    "FELIX_VXLANENABLED": ("Yes", "vxlan_enabled", True),
    "FELIX_VXLANMTU": ("1300", "vxlan_mtu", 1300),
    "FELIX_VXLANMTUV6": ("1300", "vxlan_mtu", 1300),
    "FELIX_VXLANPORT": ("8472", "vxlan_port", 8472),
    "FELIX_VXLANVNI": ("7", "vxlan_vni", 7),
}


@pytest.mark.parametrize("name", FELIX_FIELDS)
def test_each_variable_of_felix_reaches_its_setting(name: str) -> None:
    text, attribute, value = FELIX[name]
    version = 6 if "V6" in name else 4
    assert getattr(felix_settings({name: text}, version), attribute) == value
    assert getattr(felix_settings({name: ""}, version), attribute) != value


@pytest.mark.parametrize("text", ["x", "70000"])
def test_felix_replaces_an_invalid_number_with_its_default(text: str) -> None:
    found = read(FELIX_VXLANPORT=text)
    assert found.felix == {"vxlanPort": None}
    assert "FELIX_VXLANPORT" in found.ignored[0]


def test_an_mtu_of_zero_overrides_nothing() -> None:
    assert read(FELIX_IPINIPMTU="0", FELIX_VXLANENABLED="false").felix == {"vxlanEnabled": False}


def test_an_earlier_daemon_set_has_the_pools_of_the_cluster_file() -> None:
    settings = Calico(V4, 24, "CrossSubnet", "Never", False, 64512, True, 1790)
    assert environment_of(COMMAND, {}, settings).pools == settings.pools
    assert environment_of(["calico-node"], {}, settings).pools == (PLAIN4,)
    assert environment_of(COMMAND, {"CLUSTER_TYPE": "k8s"}, settings).pools == (PLAIN4,)


def test_only_given_variables_are_compared_with_a_pool() -> None:
    stored = [default_pool(PLAIN4._replace(ipip_mode="Always", block_size=24))]

    def texts(**env: str) -> list[str]:
        return [
            f"{x.cause} {x.commands[0][-1]}"
            for x in unused_variables(read(**env).pools, env, stored)
        ]

    assert texts() == texts(CALICO_IPV4POOL_IPIP="always", CALICO_IPV6POOL_CIDR=str(V6)) == []
    assert '{"spec":{"ipipMode":"Never"}}' in texts(CALICO_IPV4POOL_IPIP="off")[0]
    assert "has blockSize 24" in texts(CALICO_IPV4POOL_BLOCK_SIZE="26")[0]
    stored.append({**default_pool(PLAIN4), "metadata": {"name": "second"}})
    assert texts(CALICO_IPV4POOL_IPIP="off") == []


@given(st.integers(20, 32), st.sampled_from(MODES), st.booleans(), st.booleans(), st.booleans())
def test_the_variables_of_a_pool_describe_it(
    size: int, mode: str, is_vxlan: bool, nat: bool, is_hidden: bool
) -> None:
    modes = ("Never", mode) if is_vxlan else (mode, "Never")
    pools = (
        FirstPool(OTHER, size, *modes, nat, "has(x)", is_hidden),
        FirstPool(V6, size + 96, "Never", mode, nat),
    )
    assert read(**variables_of(pools[0]), **variables_of(pools[1])).pools == pools


WORDS = ("", "none", "true", "Always", "26", "122", "-1", "٢٦", "9" * 30, str(OTHER), str(V6))


@given(st.dictionaries(st.sampled_from(VARIABLES), st.sampled_from(WORDS) | st.text(), max_size=3))
def test_any_environment_is_valid_or_names_a_variable(env: dict[str, str]) -> None:
    try:
        pools = read(**env).pools
    except UsageError as error:
        message = str(error)
    else:
        assert all(checked(default_pool(pool)) for pool in pools)
        assert felix_settings(env).vxlan_port in range(1, 65536)
        return
    assert any(name in message for name in env)

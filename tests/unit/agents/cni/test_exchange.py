"""The input and the output of plugins, and the errors for malformed ones."""

from __future__ import annotations

import json
import random
import re

import pytest

from podwire.agents.cni.call import Call, given_input
from podwire.agents.cni.conf import parse_conf
from podwire.agents.cni.errors import CniError
from podwire.agents.cni.exchange import (
    failure_message,
    parse_result,
    pod_ips,
    request,
    result_warning,
)
from podwire.agents.cni.plugin import NodeCni, ipam_of
from podwire.agents.cni.portmap import PortMapping


def test_only_a_plugin_with_the_capability_gets_the_host_ports():
    plugins = [{"type": "a"}, {"type": "b", "capabilities": {"portMappings": True}}]
    conf = parse_conf(json.dumps({"name": "n", "cniVersion": "1.0.0", "plugins": plugins}), "/f")
    call = Call("id", "ns", conf, "", (PortMapping("tcp", 8080, 80, ""),))
    first, second = (request(each, call, None) for each in conf.plugins)
    assert first == {"type": "a", "name": "n", "cniVersion": "1.0.0"}
    assert second["runtimeConfig"]["portMappings"][0]["hostPort"] == 8080
    assert "runtimeConfig" not in request(conf.plugins[1], Call("id", "ns", conf, "", ()), None)


def test_the_addresses_of_other_interfaces_are_not_the_pods():
    ips = [{"address": "10.0.0.1/24", "interface": 0}, {"address": "10.0.0.2/24", "interface": 1}]
    assert pod_ips({"interfaces": [{"name": "br0"}, {"name": "eth0"}], "ips": ips}) == ("10.0.0.2",)
    assert pod_ips({"ip4": {"ip": "10.0.0.3/24"}}) == ("10.0.0.3",)


@pytest.mark.parametrize(
    ("stdout", "problem"),
    [
        ("", "it printed nothing"),
        ("adding\n{}", 'it printed "adding'),
        ("null", "the document must be an object"),
        ('{"ips": [{}]}', "missing 'ips[0].address'"),
        ('{"ips": [{"address": "10.0.0.2"}]}', "ADDRESS/LENGTH"),
    ],
)
def test_a_malformed_result_is_explained(stdout, problem):
    with pytest.raises(CniError, match=re.escape(problem)):
        pod_ips(parse_result(stdout))


@pytest.mark.parametrize(
    ("index", "is_rejected"),
    [(None, False), (0, False), (1, False), (2, True), (3, True), (-1, True), ("1", True)],
)
def test_an_interface_index_that_containerd_rejects_causes_a_warning(index, is_rejected):
    ips = [{"address": "10.0.0.2/24", "interface": index}]
    result = {"interfaces": [{"name": "eth0"}, {"name": "eth0"}], "ips": ips}
    assert pod_ips(result) == ("10.0.0.2",)
    assert ("'ips[0].interface'" in (result_warning(result) or "")) == is_rejected


def test_both_ends_of_a_long_stderr_are_quoted():
    message = failure_message(1, "", "first\n" + "+ a traced command\n" * 500 + "last\n")
    assert re.fullmatch(r"netplugin .*: first\n.{,700}\nlast", message, re.DOTALL)


def test_a_failure_without_an_error_object_quotes_stderr():
    assert failure_message(127, "", "x: not found\n").endswith("status 127: x: not found")


@pytest.mark.parametrize(
    ("fields", "problem"),
    [
        ({}, "missing 'ipam'"),
        ({"mtu": "big"}, "'mtu' must be an integer"),
        ({"ipam": {"ranges": [{}]}}, "'ipam.ranges[0]' must be a list"),
        ({"ipam": {"type": "dhcp"}}, 'cannot delegate to "dhcp"'),
        ({"name": "../n"}, "'name' must be a name"),
        ({"type": "../sh"}, "'type' must be a name"),
    ],
)
def test_a_malformed_configuration_names_its_file_and_field(fields, problem, tmp_path):
    cni = NodeCni(None, tmp_path, rng=random.Random(0))
    text = json.dumps({"name": "n", "type": "bridge", **fields})
    with (
        pytest.raises(CniError, match=re.escape(f"/file: {problem}")),
        given_input(parse_conf(text, "/file").plugins[0], "/file"),
    ):
        cni.add("id", "ns")


def test_the_data_directory_stays_on_the_nodes_disk(tmp_path):
    ipam = {"dataDir": "../leases", "subnet": "10.0.0.0/24"}
    ipam_of(tmp_path / "node", {"name": "n", "ipam": ipam}).add(ipam, "id", "eth0")
    assert (tmp_path / "node/leases/n/10.0.0.2").exists()

"""Which configuration and version a node selects, and where a real node would differ."""

from __future__ import annotations

import json

import pytest

from podwire.agents.cni.conf import default_conf, load_conf, parse_conf

SINGLE = {"name": "n", "type": "a"}
LIST = {"name": "n", "plugins": [{"type": "a"}]}


@pytest.mark.parametrize(
    ("fields", "version"),
    [
        ({"cniVersions": ["0.4.0", "1.0.0", "0.3.1"]}, "1.0.0"),
        ({"cniVersions": ["1.1.0"], "cniVersion": "0.3.1"}, "1.1.0"),
        ({"cniVersions": ["0.4.0"], "cniVersion": "1.0.0"}, "1.0.0"),
        ({"cniVersions": ["0.4.0", "1.2.0"], "cniVersion": "2.0.0"}, "0.4.0"),
        ({"cniVersions": ["0.10.0", "0.9"]}, "0.10.0"),
        ({"cniVersions": ["2.0.0"], "cniVersion": "3.0.0"}, "3.0.0"),
        ({"cniVersions": []}, "0.2.0"),
    ],
)
def test_a_list_gets_the_highest_supported_version(fields, version):
    conf = parse_conf(json.dumps(LIST | fields), "/n.conflist")
    assert conf.cni_version == conf.plugins[0]["cniVersion"] == version
    assert not conf.warnings


@pytest.mark.parametrize(
    ("file", "document", "problem"),
    [
        ("n.conf", LIST, "NotReady, because only a .conflist"),
        ("n.json", LIST, "rename it to end in .conflist"),
        ("n.conf", LIST | {"type": "b"}, "a real node ignores 'plugins'"),
        ("n.conflist", SINGLE, "needs a list of 'plugins'"),
        ("n.conf", SINGLE | {"cniVersions": ["1.0.0"]}, "has no effect outside a .conflist"),
        ("n.conflist", LIST | {"cniVersions": "1.0.0"}, "not a list of versions"),
        ("n.conflist", LIST | {"cniVersions": [1, {}, "v1"]}, "not a list of versions"),
        ("n.conflist", LIST | {"cniVersion": 0.2}, "'cniVersion' is not a string"),
    ],
)
def test_what_a_real_node_rejects_or_ignores_is_accepted_with_a_warning(file, document, problem):
    conf = parse_conf(json.dumps(document), file)
    [warning] = conf.warnings
    assert problem in warning
    assert conf.types == ["a"]
    assert conf.cni_version in ("0.2.0", "0.2")


@pytest.mark.parametrize("legacy", [False, True])
def test_the_default_files_cause_no_warning(legacy):
    path, text = default_conf(legacy=legacy)
    assert not parse_conf(text, path).warnings


def test_directories_are_skipped(tmp_path):
    (tmp_path / "00-backup.conf").mkdir()
    assert load_conf(tmp_path) is None
    (tmp_path / "10-n.conf").write_text(json.dumps(SINGLE))
    assert load_conf(tmp_path).path == f"{tmp_path}/10-n.conf"


def test_plugins_in_the_networks_directory_cause_a_warning(tmp_path):
    file = tmp_path / "10-n.conflist"
    file.write_text(json.dumps(LIST))
    (tmp_path / "n").mkdir()
    assert not load_conf(tmp_path).warnings

    (tmp_path / "n/more.conf").write_text('{"type": "b"}')
    [warning] = load_conf(tmp_path).warnings
    assert "n/*.conf is not emulated" in warning

    file.write_text(json.dumps(LIST | {"loadOnlyInlinedPlugins": True}))
    assert not load_conf(tmp_path).warnings


@pytest.mark.parametrize(
    ("plugin", "problem"),
    [
        ({"type": "flannel", "delegate": {"mtu": "1400"}}, "'mtu' has the wrong type"),
        ({"type": "portmap", "snat": "false"}, "write true or false"),
        ({"type": "bridge", "ipam": {"subnet": "10.0.0.1/24"}}, "write 10.0.0.0/24"),
        ({"type": "bridge", "ipam": {"subnet": "none", "ranges": [[]]}}, None),
        ({"type": "bridge", "ipam": {"ranges": [1]}}, None),
        ({"type": "mine", "mtu": "1400"}, None),
    ],
)
def test_only_the_fields_of_built_in_plugins_are_checked(plugin, problem):
    warnings = parse_conf(json.dumps({"name": "n", "plugins": [plugin]}), "n.conflist").warnings
    assert [problem in each for each in warnings] == ([True] if problem else [])

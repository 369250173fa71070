"""The setting ``kubernetes``: who may set it, what excludes it, and how it is stored."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from podwire import Cluster
from podwire.cluster.spec.cluster_file import kubernetes_option, load_spec
from podwire.cluster.spec.real_control_plane import check_service_ranges
from podwire.cluster.spec.request import FORMAT, Record, Request
from podwire.cluster.state.version_skew import BUILT_IN, find_skew
from podwire.emulator.base.errors import UsageError
from podwire.emulator.host import server_programs
from podwire.emulator.net.addr import Prefix
from podwire.etcd.core.access import EtcdAccess
from podwire.testing import default_control_plane


@pytest.mark.parametrize(
    ("option", "path", "text", "expected"),
    [
        (None, None, None, None),
        (None, "c.yaml", "nodes: 2  # kubernetes", None),
        (None, "/project/c.yaml", "kubernetes: ../k", "/k"),
        (None, "sub/c.yaml", "kubernetes: k", "CWD/sub/k"),
        (None, "-", "kubernetes: k", "CWD/k"),
        (None, "/project/c.yaml", "kubernetes: ~/k", "/home/me/k"),
        ("other", "/project/c.yaml", "kubernetes: k", "CWD/other"),
        ("~/other", None, None, "/home/me/other"),
        ("", "/project/c.yaml", "kubernetes: k", ""),
    ],
)
def test_the_field_is_relative_to_the_file_and_the_flag_overrides_it(
    option, path, text, expected, monkeypatch
):
    monkeypatch.setenv("HOME", "/home/me")
    expected = expected and expected.replace("CWD", str(Path.cwd()))
    found = kubernetes_option(option, path, text)
    assert found == expected
    assert load_spec(text, kubernetes=found).kubernetes == (expected or "")


def test_the_text_of_a_cluster_file_alone_runs_no_programs():
    with pytest.raises(UsageError, match=r"^kubernetes: not supported here"):
        load_spec("kubernetes: /opt/k")


@pytest.mark.parametrize("value", [1.34, True, b"/opt/k", "a\0b"])
def test_a_value_that_is_not_a_path_is_rejected(value):
    with pytest.raises(UsageError, match=r"^kubernetes: expected the path of a directory"):
        Cluster(kubernetes=value)


@pytest.mark.parametrize(
    ("options", "named"),
    [
        ({"era": "2017"}, "the era 2017"),
        ({"era": "2018"}, "the era 2018"),
        ({"spans_machines": True}, "--listen"),
        (
            {"etcd_endpoints": ("http://e:1",), "etcd_access": EtcdAccess("u", "p")},
            r"--user \(etcd.user\)",
        ),
    ],
)
def test_settings_that_need_the_built_in_control_plane_are_rejected_by_name(options, named):
    load_spec(None, kubernetes="", **options)
    with pytest.raises(UsageError, match=f"^kubernetes: cannot be combined with {named},"):
        load_spec(None, kubernetes="/opt/k", **options)


def test_the_default_of_pytest_s_option_applies_only_to_real_time_without_an_argument():
    choose = default_control_plane.choose_kubernetes
    with default_control_plane.using("/default"):
        assert choose(None, "real") == "/default"
        assert choose(None, "virtual") is None
        assert choose(Path("/own"), "real") == "/own"
        assert choose("", "real") == ""
    assert choose(None, "real") is None


def test_only_the_record_of_a_real_control_plane_has_the_second_format():
    record = Record(Request(name="c", kubernetes="/opt/k"), 7, "1.33.4")
    assert json.loads(record.to_json())["format"] > FORMAT
    assert Record.parse(record.to_json(), "c") == record
    assert Record.parse(record.to_json().replace("1.33.4", "new"), "c") is None
    assert json.loads(Record(Request(kubernetes=""), 7).to_json())["format"] == FORMAT


def test_the_record_keeps_a_flag_that_overrides_the_field():
    record = Record(Request("kubernetes: k", "c", kubernetes=""), 7)
    assert Record.parse(record.to_json(), "c") == record


@pytest.mark.parametrize(
    ("stored", "wanted", "reason", "remedy"),
    [
        (BUILT_IN, "1.34.3", "which a real one cannot open", "without --kubernetes"),
        ("1.34.3", BUILT_IN, "the built-in control plane cannot open", "programs of 1.34"),
        ("1.34.0", "1.33.9", "cannot be downgraded to 1.33.9", "programs of 1.34"),
        ("1.30.3", "1.32.0", "would skip a minor version", "programs of 1.30 or 1.31"),
    ],
)
def test_another_kind_a_downgrade_and_a_skipped_version_are_rejected(
    stored, wanted, reason, remedy
):
    skew = find_skew(stored, wanted)
    assert skew is not None
    assert reason in skew.reason
    assert remedy in skew.remedy


@pytest.mark.parametrize(
    ("stored", "wanted"), [(BUILT_IN, BUILT_IN), ("1.34.3", "1.34.0"), ("1.33.4", "1.34.3")]
)
def test_any_patch_release_and_the_next_minor_version_open_the_data(stored, wanted):
    assert find_skew(stored, wanted) is None


@pytest.mark.parametrize(
    "output",
    ["Kubernetes v1.31.2\n", "Kubernetes v1.31.2-eks-7f9249a", "noise\nKubernetes v1.31.2+k3s1\n"],
)
def test_a_version_may_have_the_suffix_of_a_distribution(output):
    assert server_programs.parse_version("kube-apiserver", output) == "1.31.2"


def test_older_versions_are_rejected_and_newer_ones_draw_a_warning():
    with pytest.raises(UsageError, match=r"^Kubernetes 1.29.9 is too old: .* 1.30 to 1.34$"):
        server_programs.check_supported("1.29.9")
    for version in ("1.30.0", "1.34.9", "1.35.0"):
        server_programs.check_supported(version)
    assert server_programs.untested_warning("1.34.9") == ""
    assert server_programs.untested_warning("1.35.0").startswith("Kubernetes 1.35.0 is untested")


@pytest.mark.parametrize(
    ("largest", "too_large"), [("10.0.0.0/12", "10.0.0.0/11"), ("fd00::/108", "fd00::/107")]
)
def test_only_the_newest_api_server_accepts_a_large_service_range(largest, too_large):
    ranges = [Prefix.parse_any(largest), Prefix.parse_any(too_large)]
    check_service_ranges(ranges[:1], "1.33.4")
    check_service_ranges(ranges, "1.34.0")
    with pytest.raises(UsageError, match=f"^serviceCIDR: {too_large} is too large for Kubernetes"):
        check_service_ranges(ranges, "1.33.4")

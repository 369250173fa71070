"""Which settings ``podwire up`` takes from a stored cluster."""

from __future__ import annotations

import argparse
import json
from pathlib import Path

import pytest

from podwire.cli.lifecycle.up import add_flag
from podwire.cluster.spec.options import FLAGS
from podwire.cluster.spec.request import Request
from podwire.cluster.spec.resumed_request import field_of, kept_flags, resuming
from podwire.emulator.base.errors import UsageError
from podwire.etcd.core.access import EtcdAccess

STORED = Request(
    "zones: 2",
    "c",
    nodes=2,
    network="calico",
    rbac=False,
    dns=False,
    is_open=True,
    images={"source": "local", "unknown": "stand-in"},
)


def test_without_options_every_setting_stays() -> None:
    assert resuming(Request(), STORED) == STORED
    assert kept_flags(Request(nodes=2), STORED) == [
        *("--network", "--open", "--no-dns", "--no-rbac", "--images")
    ]


@pytest.mark.parametrize("option", ["is_open", "dns", "rbac"])
@pytest.mark.parametrize("value", [False, True])
def test_a_flag_reverses_a_stored_switch_and_field(option: str, value: bool) -> None:
    parser = argparse.ArgumentParser()
    add_flag(parser, option)
    given = Request(**vars(parser.parse_args([FLAGS[option].word(value)])))
    stored = Request(json.dumps({field_of(option)[0]: not value}), **{option: not value})
    assert getattr(resuming(given, stored).spec(), option) is value


def test_an_option_changes_only_its_own_setting() -> None:
    given = Request(rbac=True, images={"source": "registry"})
    images = {"source": "registry", "unknown": "stand-in"}
    assert resuming(given, STORED) == STORED._replace(rbac=True, images=images)


@pytest.mark.parametrize(
    ("text", "changes"),
    [
        ("{}", {}),
        ("{open: false, rbac: true, dns: true}", {"is_open": None, "rbac": None, "dns": None}),
        ("network: flannel", {"network": None}),
        ("network: {type: flannel}", {"network": None}),
        ("network: {podCIDR: 10.9.0.0/16}", {}),
        ("images: {source: registry}", {"images": {"unknown": "stand-in"}}),
    ],
)
def test_the_fields_of_a_new_file_replace_stored_options(text: str, changes: dict) -> None:
    assert resuming(Request(text), STORED) == STORED._replace(text=text, **changes)


def test_a_field_that_was_removed_from_the_file_does_not_return_as_an_option() -> None:
    stored = Request("topology: ring", topology={"shape": "ring"})
    assert resuming(Request("nodes: 3"), stored) == Request("nodes: 3")


@pytest.mark.parametrize(
    ("given", "keeps_credentials"),
    [
        (Request(), True),
        (Request(etcd_endpoints=("http://b:1",)), False),
        (Request("etcd: {endpoints: ['http://b:1']}"), False),
    ],
)
def test_credentials_are_never_sent_to_another_etcd(
    given: Request, keeps_credentials: bool
) -> None:
    stored = Request(etcd_endpoints=("http://a:1",), etcd_access=EtcdAccess("u", "p"))
    assert (resuming(given, stored).etcd_access == stored.etcd_access) == keeps_credentials


def test_a_member_resumes_only_with_the_settings_of_its_first_machine() -> None:
    stored = Request(name="c", machine="b", first="192.0.2.1:6444")
    assert resuming(Request(name="c"), stored) == stored
    with pytest.raises(UsageError, match="has joined cluster 'c'"):
        resuming(Request(nodes=2), stored)


@pytest.mark.parametrize("option", [name for name in FLAGS if name not in ("listen", "machine")])
def test_each_option_names_its_field_in_the_cluster_file(option: str) -> None:
    schema = json.loads((Path(__file__).parents[4] / "docs/cluster.schema.json").read_text())
    first, *others = field_of(option)
    assert first in schema["properties"]
    assert all(f'"{name}":' in json.dumps(schema) for name in others)

"""The password of an external etcd need not be on the command line."""

import argparse
import os

import pytest

from podwire.cli.components import etcd_access


@pytest.mark.parametrize(
    ("options", "password"),
    [("--user u", "secret"), ("--user u:p", "p"), ("--user u --password p", "p"), ("", "")],
)
def test_the_variable_is_the_default_and_is_not_inherited(monkeypatch, options, password):
    monkeypatch.setenv("PODWIRE_ETCD_PASSWORD", "secret")
    parser = argparse.ArgumentParser()
    etcd_access.add_etcd_access_options(parser)
    kept = etcd_access.etcd_access(parser.parse_args(options.split()), keeps_variable=True)
    assert kept.password == password
    assert etcd_access.etcd_access(parser.parse_args(options.split())).password == password
    assert "PODWIRE_ETCD_PASSWORD" not in os.environ

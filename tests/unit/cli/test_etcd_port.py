"""A separately started etcd avoids a taken default port, and the control plane follows it."""

from __future__ import annotations

import argparse
import contextlib
import logging
import socket

import pytest

from podwire.cli.components import controlplane
from podwire.cli.components.etcd_port import moved_endpoints, with_free_port
from podwire.cli.components.resumption import Resumption
from podwire.cluster.state.switches import etcd_switch, short_address
from podwire.emulator.host.sockets import probes
from podwire.etcd.server import flags

LOG = logging.getLogger("etcd")
DEFAULT = "http://127.0.0.1:2379"


@pytest.fixture(autouse=True)
def taken(monkeypatch, tmp_path) -> set[int]:
    ports = {2379, 22379}
    monkeypatch.setenv("PODWIRE_HOME", str(tmp_path))
    monkeypatch.setattr(probes, "is_taken", lambda protocol, host, port: port in ports)
    return ports


@contextlib.contextmanager
def running_etcd():
    """Yield the socket by which a server without options is known to run."""
    config = with_free_port(flags.read({}, {}), LOG)
    with socket.socket(socket.AF_UNIX) as switch:
        with short_address(etcd_switch("127.0.0.1", config.listen_at[0].port)) as address:
            switch.bind(address)
        switch.listen()
        yield switch


def control_plane_endpoint(*options: str) -> str:
    parser = argparse.ArgumentParser()
    controlplane.add_arguments(parser)
    [endpoint] = Resumption(parser.parse_args(options)).plan.etcd_endpoints
    return endpoint


def test_the_control_plane_follows_a_moved_etcd_while_that_runs() -> None:
    with running_etcd() as switch:
        assert control_plane_endpoint() == "http://127.0.0.1:22380"
        assert control_plane_endpoint(f"--etcd-endpoints={DEFAULT}") == DEFAULT
        switch.close()
        assert control_plane_endpoint() == DEFAULT


@pytest.mark.parametrize("variable", ["ETCD_LISTEN_CLIENT_URLS", "ETCD_ADVERTISE_CLIENT_URLS"])
def test_a_named_port_stays(variable) -> None:
    assert with_free_port(flags.read({}, {variable: DEFAULT}), LOG).listen_port == 2379


@pytest.mark.parametrize("has_first_moved", [False, True])
def test_a_second_etcd_does_not_move(taken, has_first_moved) -> None:
    if not has_first_moved:
        taken.clear()
    with running_etcd():
        taken.add(2379)
        assert with_free_port(flags.read({}, {}), LOG).listen_port == 2379


def test_a_cluster_waits_for_its_moved_etcd_while_the_default_port_is_taken(taken) -> None:
    with running_etcd():
        last = (control_plane_endpoint(),)
    assert moved_endpoints(last) == last
    taken.clear()
    assert moved_endpoints(last) == ()

"""Gives ``podwire etcd`` another port if its default is taken, and lets the control plane find it.

A file in the state directory records that port.  A server whose address the user has named writes
no such file, because it may be meant for another cluster.
"""

from __future__ import annotations

import dataclasses
import errno
import socket
from typing import TYPE_CHECKING, Final

from podwire.cluster.state.home import home
from podwire.cluster.state.switches import etcd_switch, short_address
from podwire.emulator.host.sockets import probes

if TYPE_CHECKING:
    import logging

    from podwire.etcd.server.config import EtcdConfig
    from podwire.etcd.server.flags import Options

SUBSTITUTES: Final = range(22379, 22479)
_DEFAULT_PORT: Final = 2379
_HOST: Final = "127.0.0.1"
_PORT_FILE: Final = ".default-etcd-port"


def moved_endpoints(last: tuple[str, ...]) -> tuple[str, ...]:
    """Return the URL of a moved etcd, if any, for a control plane whose last run used ``last``."""
    if (port := _last_substitute()) is None:
        return ()
    moved = (f"http://{_HOST}:{port}",)
    # A cluster must wait for its stopped etcd, and not write to that of another program.
    return moved if _is_ours(port) or (last == moved and _is_default_foreign()) else ()


def with_free_port(options: Options, log: logging.Logger) -> EtcdConfig:
    """Return the configuration to serve, and record its port if that is a substitute."""
    config = options.config
    port = None if options.names_address else _choose_substitute()
    if port is None:
        return config
    advice = "start 'podwire controlplane' after this etcd, so that it uses that port"
    try:
        home().mkdir(mode=0o700, parents=True, exist_ok=True)
        (home() / _PORT_FILE).write_text(str(port))
    except OSError:
        advice = f"pass --etcd-endpoints=http://{_HOST}:{port} to the control plane"
    log.warning("port %d is in use, so etcd listens on %d; %s", _DEFAULT_PORT, port, advice)
    listen_at = tuple(address._replace(port=port) for address in config.listen_at)
    return dataclasses.replace(config, listen_port=port, listen_at=listen_at)


def _choose_substitute() -> int | None:
    last = _last_substitute()
    # A second server must fail, or the next control plane would leave the first one's cluster.
    if not _is_default_foreign() or (last is not None and _is_ours(last)):
        return None
    return next((port for port in SUBSTITUTES if not probes.is_taken("tcp", _HOST, port)), None)


def _last_substitute() -> int | None:
    try:
        return int((home() / _PORT_FILE).read_text())
    except OSError, ValueError:
        return None


def _is_default_foreign() -> bool:
    return probes.is_taken("tcp", _HOST, _DEFAULT_PORT) and not _is_ours(_DEFAULT_PORT)


def _is_ours(port: int) -> bool:
    """Return whether a ``podwire etcd`` of this state directory runs on the port."""
    for host in (_HOST, "0.0.0.0"):
        switch = etcd_switch(host, port)
        with socket.socket(socket.AF_UNIX) as probe, short_address(switch) as address:
            probe.setblocking(False)
            if probe.connect_ex(address) in (0, errno.EAGAIN):
                return True
    return False

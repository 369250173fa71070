"""The flags, log lines, token reviews and first objects of the real control plane."""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING
from unittest.mock import AsyncMock, Mock

import pytest

from podwire.agents.apiserver.authentication.authenticator import Authenticator
from podwire.agents.apiserver.rbac.component_tokens import ComponentTokens, component_token
from podwire.agents.apiserver.upstream.token_webhook import review
from podwire.cluster.components.first_objects import first_objects
from podwire.cluster.components.upstream import accounts, bootstrap, commands
from podwire.cluster.components.upstream.files import Files
from podwire.cluster.components.upstream.programs import parse_line
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.plan import make_plan
from podwire.cluster.state.credentials import Credentials
from podwire.emulator.base.eras import MODERN
from podwire.emulator.kube.client.errors import ApiUnreachableError
from podwire.emulator.kube.client.rest import RawResponse
from podwire.etcd.core.access import EtcdAccess

if TYPE_CHECKING:
    from podwire.cluster.spec.plan import ClusterPlan

LOG = logging.getLogger("test")
DIRECTORY = Path("/cluster")
FILES = Files(Credentials(DIRECTORY / "pki", {}))


def plan_of(text: str) -> ClusterPlan:
    return make_plan(load_spec(text), DIRECTORY, 40)


def test_the_cluster_files_settings_become_flags() -> None:
    plan = plan_of(
        "{serviceCIDR: 10.96.0.0/16, nodePortRange: 31000-31100, rbac: true, "
        "timings: {notReadyAfter: 4s, evictAfter: 7s}}"
    )
    server = commands.apiserver_flags(plan, FILES)
    assert server["service-cluster-ip-range"] == "10.96.0.0/16"
    assert server["service-node-port-range"] == "31000-31100"
    assert server["default-not-ready-toleration-seconds"] == 7
    assert server["default-unreachable-toleration-seconds"] == 7
    assert server["enable-admission-plugins"] == "NodeRestriction"
    manager = commands.controller_manager_flags(plan, FILES, [])
    assert manager["node-monitor-grace-period"] == "4.000s"
    assert manager["node-monitor-period"] == "0.400s"


def test_by_default_nodes_are_checked_at_upstreams_period_and_are_restricted() -> None:
    plan = plan_of("{nodes: 1}")
    assert commands.controller_manager_flags(plan, FILES, [])["node-monitor-period"] == "5.000s"
    assert commands.apiserver_flags(plan, FILES)["enable-admission-plugins"] == "NodeRestriction"


def test_the_controller_manager_allocates_subnets_unless_a_node_would_make_it_exit() -> None:
    def flags(text: str, *cidrs: str) -> dict[str, object]:
        nodes = [{"spec": {"podCIDRs": [*cidrs]}}]
        return commands.allocation_flags(load_spec(text).node_ranges, nodes)

    assert flags("{installNetwork: false, ipFamily: dual}", "10.244.7.0/24") == {
        "allocate-node-cidrs": "true",
        "cluster-cidr": "10.244.0.0/16,fd00:10:244::/56",
        "node-cidr-mask-size-ipv4": 24,
        "node-cidr-mask-size-ipv6": 64,
    }
    assert flags("{installNetwork: false}", "192.168.7.0/24") == {}
    assert flags("{installNetwork: true}") == {}


def test_only_the_api_server_listens_and_only_in_the_clusters_range() -> None:
    plan = plan_of("{nodes: 1}")
    assert commands.apiserver_flags(plan, FILES)["bind-address"] == "127.40.0.101"
    assert commands.controller_manager_flags(plan, FILES, [])["secure-port"] == 0
    assert commands.scheduler_flags(FILES)["secure-port"] == 0


def test_the_files_of_an_external_etcd_are_passed_on() -> None:
    plan = plan_of("{nodes: 1}")
    assert not {"etcd-cafile", "etcd-certfile"} & {*commands.apiserver_flags(plan, FILES)}
    access = EtcdAccess(cacert="/ca", cert="/cert", key="/key")
    flags = commands.apiserver_flags(
        replace(plan, spec=replace(plan.spec, etcd_access=access)), FILES
    )
    files = [flags[f"etcd-{name}file"] for name in ("ca", "cert", "key")]
    assert files == ["/ca", "/cert", "/key"]


@pytest.mark.parametrize(
    ("line", "level", "text"),
    [
        ("I1230 14:34:12.092001    4711 a.go:5] Serving", logging.INFO, "a.go:5] Serving"),
        ("W0102 03:04:05.000001 1234567 b.go:6] 100% full", logging.WARNING, "b.go:6] 100% full"),
        ("Trace[7]: [612ms] END", logging.INFO, "Trace[7]: [612ms] END"),
        ("Error: unknown flag: --x", logging.ERROR, "Error: unknown flag: --x"),
    ],
)
def test_a_log_line_keeps_its_level_and_source(line: str, level: int, text: str) -> None:
    assert parse_line(line) == (level, text)


def test_only_a_token_with_the_clusters_signature_names_a_user() -> None:
    def status(token: object) -> object:
        tokens = Authenticator({}, ComponentTokens("key"))
        return review({"spec": {"token": token}}, tokens)["status"]

    user = {"username": "system:node:a", "groups": ["system:nodes", "system:authenticated"]}
    assert status(component_token("key", "system:node:a")) == {"authenticated": True, "user": user}
    for token in (component_token("other", "system:node:a"), "a.b.c", "\ud800", "", None, 7):
        assert status(token) == {"authenticated": False}


async def test_only_further_readiness_checks_are_steps_of_the_start() -> None:
    early = RawResponse(500, {}, b"[+]ping ok\n[-]etcd failed\n[-]informer-sync failed\n")
    later = RawResponse(500, {}, b"[+]ping ok\n[+]etcd ok\n[-]informer-sync failed\n")
    client, steps = AsyncMock(), list[str]()
    client.raw.side_effect = [early, early, later, early, RawResponse(200, {}, b"ok")]
    await bootstrap.until_serving(client, steps.append)
    assert steps == [
        "kube-apiserver passes 1 of its readiness checks",
        "kube-apiserver passes 2 of its readiness checks",
        "kube-apiserver is ready",
    ]


async def test_a_step_that_needs_only_some_checks_does_not_wait_for_the_others() -> None:
    early = RawResponse(500, {}, b"[+]etcd ok\n[-]informer-sync failed\n[-]rbac failed\n")
    later = RawResponse(500, {}, b"[+]etcd ok\n[+]informer-sync ok\n[-]rbac failed\n")
    client = AsyncMock()
    client.raw.side_effect = [early, later, RawResponse(200, {}, b"ok")]
    await bootstrap.until_serving(client, Mock(), frozenset((b"etcd", b"informer-sync")))
    assert client.raw.await_count == 2


async def test_a_slow_definition_does_not_delay_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    definitions = [{"metadata": {"name": name}} for name in "abcdefg"]
    last_is_written, steps = asyncio.Event(), list[str]()

    async def write(client: object, definition: object) -> None:
        if definition is definitions[0]:
            await last_is_written.wait()
        if definition is definitions[-1]:
            last_is_written.set()

    monkeypatch.setattr(bootstrap, "write_definition", write)
    await bootstrap.until_defined(Mock(), definitions, steps.append, LOG)
    assert steps == [f"{name} is established" for name in "bcdefga"]


@pytest.mark.parametrize(("existing", "created"), [([], ["job-controller"]), ([{}], [])])
async def test_only_a_new_cluster_gets_the_accounts_of_the_running_controllers(
    existing: list[object], created: list[str]
) -> None:
    names = ("system:controller:job-controller", "system:controller:route-controller", "system:dns")
    bindings = [
        {"metadata": {"name": name}, "subjects": [{"name": name.rpartition(":")[2]}]}
        for name in names
    ]
    client = AsyncMock()
    client.list.side_effect = [Mock(items=existing), Mock(items=bindings)]
    await accounts.create_controller_accounts(client, LOG)
    assert [call.args[1]["metadata"]["name"] for call in client.create.await_args_list] == created


async def test_after_an_error_the_accounts_are_left_to_the_controller_manager() -> None:
    client = AsyncMock()
    client.list.side_effect = ApiUnreachableError("connection refused", sent=False)
    await accounts.create_controller_accounts(client, LOG)
    assert (client.list.await_count, client.create.await_count) == (1, 0)


async def test_only_kinds_without_a_class_get_the_default_ones() -> None:
    config, client = Mock(first_objects=first_objects("", MODERN.controllers)), AsyncMock()
    client.list.side_effect = lambda of: Mock(items=[{}] if of.kind == "StorageClass" else [])
    await bootstrap.write_classes(client, config, LOG)
    created = {call.args[1]["kind"] for call in client.create.await_args_list}
    assert created == {"IngressClass", "GatewayClass"}

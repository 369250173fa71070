"""What a fresh interpreter imports, and what it leaves until it is needed."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import textwrap

import pytest

from podwire.agents import networks
from podwire.emulator.userland import images
from podwire.emulator.userland.images import table as image_table
from podwire.emulator.userland.shell import commands
from podwire.emulator.userland.shell.commands import table as command_table

pytestmark = pytest.mark.slow


def imported_by(code: str) -> list[str]:
    """The modules of ours a fresh interpreter has after ``code``."""
    shown = "import sys, json; print(json.dumps([*sys.modules]), file=sys.stderr)"
    done = subprocess.run(
        [sys.executable, "-c", f"{code}\n{shown}"], capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    modules: list[str] = json.loads(done.stderr)
    return [name for name in modules if ".agents" in name or name == "importlib.metadata"]


def test_help_lists_the_subcommands_of_networks_without_importing_them() -> None:
    run = "from podwire.cli.main import main\ntry: main(['--help'])\nexcept SystemExit: pass"
    done = subprocess.run([sys.executable, "-c", run], capture_output=True, text=True, check=True)
    text = " ".join(done.stdout.split())
    assert "calicoctl run calicoctl against a Calico cluster" in text
    found = imported_by(run)
    assert [name.rpartition("agents")[2] for name in found] == ["", ".networks"]


@pytest.mark.parametrize("name", networks.NAMES)
def test_a_node_imports_its_own_network_alone(name: str) -> None:
    code = f"""
        import sys
        from podwire.cluster.spec.cluster_file import load_spec

        network = load_spec("network: {name}").network
        assert not [module for module in sys.modules if "agents.{name}.node" in module]
        network.warm_up()
    """
    warm = imported_by(textwrap.dedent(code))
    assert any(f"{name}.node.assembly" in module for module in warm)
    # It may have agents of another one, but not what makes them that network.
    for other in networks.NAMES:
        assert other == name or f"podwire.agents.{other}.node.assembly" not in warm


def test_an_image_is_imported_when_it_is_pulled() -> None:
    code = f"""
        import sys
        from {image_table.__name__} import default_registry

        def imported():
            return [name for name in sys.modules if name.startswith("{images.__name__}.")]

        registry = default_registry()
        assert imported() == ["{image_table.__name__}"], imported()
        registry.resolve("nginx:1.25")
        assert imported() == ["{image_table.__name__}", "{images.__name__}.nginx"], imported()
        assert "importlib.metadata" not in sys.modules
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_a_command_is_imported_on_first_use() -> None:
    code = f"""
        import sys
        from {command_table.__name__} import node_commands

        found = node_commands()
        assert found.find("nosuch") is None
        assert "{commands.__name__}.net" not in sys.modules
        found.find("arp")
        loaded = [name for name in sys.modules if name.startswith("{commands.__name__}.net.")]
        assert loaded == ["{commands.__name__}.net.arp"], loaded
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_nodes_and_the_control_plane_start_without_the_code_of_rare_requests() -> None:
    code = """
        import sys
        import podwire.cluster.components.preload

        theirs = ("jwt", "podwire.agents.controllers", "podwire.agents.scheduler")
        assert not [name for name in theirs if name in sys.modules]
        assert "podwire.agents.node.services" in sys.modules
        for name in ("metallb.daemon", "gossip"):
            assert f"podwire.agents.{name}" not in sys.modules, name
        for name in ("nftables.statements", "sets.command", "conntrack.command"):
            assert f"podwire.emulator.net.stack.netfilter.{name}" not in sys.modules, name
        import podwire.cluster.components.controlplane

        assert "podwire.agents.controllers" in sys.modules
        loops = [name for name in sys.modules if name.endswith(".loop") and "controllers" in name]
        assert not loops, loops
        assert not {"jwt", "yaml"} & sys.modules.keys()
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


@pytest.mark.parametrize("bundle", [None, "/some/bundle.pem"])
def test_aiohttp_is_imported_without_the_certificate_bundle(bundle: str | None) -> None:
    code = """
        import os, ssl
        from podwire.emulator.base.imports import import_aiohttp

        before = dict(os.environ)
        import_aiohttp()
        from aiohttp import connector

        assert os.environ == before
        assert not connector._SSL_CONTEXT_VERIFIED.get_ca_certs()
        assert connector._SSL_CONTEXT_VERIFIED.verify_mode == ssl.CERT_REQUIRED
    """
    env = {name: value for name, value in os.environ.items() if name != "SSL_CERT_FILE"}
    env |= {"SSL_CERT_FILE": bundle} if bundle else {}
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True, env=env)


def test_short_commands_import_no_client_of_the_api_server() -> None:
    """That would be most of their time."""
    code = """
        import importlib, sys
        from podwire.cli.main import module_of

        for verb in ("status", "env", "down", "stop", "logs", "cut", "heal", "exec"):
            importlib.import_module(module_of(verb))
            assert "aiohttp" not in sys.modules, verb
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_short_commands_import_no_model_of_the_cluster() -> None:
    """That would be a quarter of their time."""
    code = """
        import importlib, sys
        from podwire.cli.main import module_of

        for verb in ("env", "kubectl", "exec", "down", "stop", "status"):
            assert "podwire.emulator.net.topology" not in sys.modules, verb
            importlib.import_module(module_of(verb))
            assert "podwire.cluster.spec.cluster_file" not in sys.modules, verb
            assert "ctypes" not in sys.modules, verb
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_trace_and_diagnose_import_no_server_and_no_map() -> None:
    """Imports are most of their time."""
    code = """
        import sys
        from podwire.command import main

        for subcommand in ("diagnose", "trace"):
            sys.argv[1:] = [subcommand, "--help"]
            try:
                main()
            except SystemExit:
                pass
        import podwire.agents.flannel.network, podwire.emulator.kube.client.rest

        unneeded = (
            "aiohttp.web", "dns", "podwire.agents.controllers.config", "podwire.agents.kubelet",
            "podwire.emulator.kube.client.informer", "podwire.map",
            "podwire.emulator.net.events", "yaml",
        )
        assert not [name for name in unneeded if name in sys.modules], sys.modules.keys()
        assert not sys.modules["aiohttp.connector"]._SSL_CONTEXT_VERIFIED.get_ca_certs()
    """
    subprocess.run(
        [sys.executable, "-c", textwrap.dedent(code)], check=True, stdout=subprocess.PIPE
    )


def test_reach_and_the_browser_import_pictures_traces_and_explainers_on_first_use() -> None:
    code = """
        import sys
        import podwire.cli.reach

        for name in ("map", "diagnosis.prober", "diagnosis.core.causes"):
            assert f"podwire.{name}" not in sys.modules, name
        import podwire.apps.browser.session

        for name in ("map.core.scene", "diagnosis.prober", "diagnosis.core.causes"):
            assert f"podwire.{name}" not in sys.modules, name
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_what_the_control_plane_and_nodes_need_is_imported_before_they_fork() -> None:
    code = """
        import sys
        from podwire.cluster.component_table import ComponentTable

        ComponentTable._import_shared(None)
        assert "aiohttp.web" in sys.modules
        for name in ("rest", "events", "informer"):
            assert f"podwire.emulator.kube.client.{name}" in sys.modules, name
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_a_cluster_starts_without_the_journals_and_the_types_of_its_reports() -> None:
    """A module that starts with the cluster costs CPU time, and memory in every node."""
    code = """
        import sys
        import podwire.cluster.supervisor.daemon
        from podwire.cluster.components import control_plane_process, preload
        from podwire.cluster.spec.cluster_file import load_spec

        preload.share_code(load_spec("").network)
        control_plane_process.import_code()

        def imported(package):
            below = (name for name in sys.modules if name.startswith(f"podwire.{package}."))
            return sorted(name.rpartition(".")[2] for name in below)

        for package, needed in (
            ("agents.apiserver.journal", ["actors", "core"]),
            ("emulator.kube.changes", ["protocol"]),
            ("emulator.userland.shell.changes", ["parts", "recording"]),
        ):
            assert imported(package) == needed, imported(package)
        for package, name in (
            ("agents.apiserver.handlers", "journal_objects"),
            ("agents.apiserver.registry", "direct_writes"),
            ("emulator.host.control", "node_messages"),
            ("emulator.host.control", "node_state"),
            ("emulator.host.linux", "user_namespace"),
            ("emulator.kube.client", "standard_kubeconfig"),
        ):
            assert name not in imported(package), name
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_nothing_else_is_imported_before_the_names_of_nodes_exist() -> None:
    """It would create some of them itself, somewhere."""
    code = """
        import sys, typing
        before = {*sys.modules, "__future__"}
        import podwire.emulator.base.cpython.interned_strings

        assert all(name.startswith("podwire") for name in sys.modules.keys() - before)
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)


def test_a_users_process_is_not_patched_and_imports_no_packet_filter() -> None:
    code = """
        import signal, ssl, sys

        watched = (signal, ssl, ssl.SSLContext)
        before = [dict(vars(each)) for each in watched]
        import podwire

        podwire.Cluster
        from aiohttp import connector

        assert [dict(vars(each)) for each in watched] == before
        default = connector._SSL_CONTEXT_VERIFIED
        assert type(default) is ssl.SSLContext
        assert default.get_ca_certs() == ssl.create_default_context().get_ca_certs()
        assert "podwire.emulator.net.stack.netfilter" not in sys.modules
    """
    subprocess.run([sys.executable, "-c", textwrap.dedent(code)], check=True)

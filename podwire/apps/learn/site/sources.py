"""Collects the files of Podwire and its dependencies that can run in a browser."""

from __future__ import annotations

import importlib
import importlib.metadata
import re
from pathlib import Path, PurePosixPath
from typing import Final

from podwire.emulator.base.errors import PodwireError

# The other dependencies are replaced in the browser, or only the host's command line uses them.
DEPENDENCIES: Final = (
    *("aiohttp", "dnspython", "google-crc32c", "jsonpatch", "msgpack", "prometheus-client"),
    *("protobuf", "PyYAML", "tzdata"),
)
# The modules of the test API that the browser's shell and lessons use.
_OF_TEST_API: Final = (
    *("__init__", "blocks", "captured_packet", "captures", "commands", "event_loop"),
    *("injected_fault", "objects", "observed", "schedule", "unawaited", "watches"),
    "backends/(__init__|chosen_network|leftovers|machines|operators|virtual)",
)
# Native code with its sources, type stubs, and what only the host runs.
_UNUSED: Final = re.compile(
    r"\.(so(\.\d+)*|dylib|pyd|dll|c|cpp|h|pyx|pxd|pxi|pyc|pyi|pth|proto|typed|hash|sha256)$"
    r"|(^|/)(\.|__pycache__/)|\.dist-info/"
    r"|^podwire/(pytest_|compose_entrypoint)"
    r"|^podwire/apps/(compare|learn/site|reach)/"
    r"|^podwire/cli/(compare|completion|components|kind|learn|lifecycle)[./]"
    r"|^podwire/cli/(capture|images|join|joined_shell|kubeconfig|machines|reach|run|schema)[./]"
    r"|^podwire/cli/(ui|user_shell)[./]"
    r"|^podwire/cluster/client/(container_watch|node_drain|pod_namespace|program_keeper|scaling)\."
    r"|^podwire/cluster/client/(control_plane_checks|machine_checks)\.py"
    r"|^podwire/cluster/components/(node_objects|separate_node)\.py"
    r"|^podwire/cluster/state/(node_registry|settings_file)\.py"
    r"|^podwire/cluster/supervisor/(caller|capacity|daemon|helper|process|stop_signals)\.py"
    r"|^podwire/cluster/spec/(field_descriptions|free_ports|kept_settings|kind_origin)\.py"
    r"|^podwire/cluster/spec/(node_addresses|resumed_request|schema|shared_settings)\.py"
    r"|^podwire/emulator/host/oci/(client|pulling|registry_config|core/(hosts|logins|registries))\."
    r"|^podwire/cluster/(component_table|components/upstream|launch|multihost)[./]"
    rf"|^podwire/testing/(?!({'|'.join(_OF_TEST_API)})\.py)"
    r"|^podwire/agents/(apiserver/upstream|node/terminal)/"
    # Real programs and images.
    r"|^podwire/agents/kubelet/(core/mounts|program_streams|real_containers|volume_directories)\."
    r"|^podwire/(cluster/client/probe_commands|emulator/host/linux/first_process)\."
    r"|^podwire/cluster/client/program_coverage\."
    r"|^podwire/emulator/host/linux/(confinement|containers|host_namespaces|image_roots)\."
    r"|^podwire/emulator/host/linux/(denials|image_users|layers|overlays|pause)\."
    r"|^podwire/emulator/host/linux/(cgroups|link_device|netlink|program|program_output|trials)\."
    r"|^podwire/emulator/host/linux/(route_import|router_link|runner(_client)?)\."
    r"|^podwire/agents/node/control/programs/(host_containers|joined)\."
    r"|^podwire/agents/routed/node/(process|real_node)\."
    r"|^podwire/apps/learn/(session|partial_solutions|(walkthrough_)?verification)\.py"
    r"|^podwire/(map/ui/(browser|published|server)|etcd/server/(flags|restore))\.py"
    # The clients, zones and DNSSEC of dnspython, and aiohttp's support for tests and Gunicorn.
    r"|^dns/(_?async\w+|_ddr|_trio_backend|e164|nameserver|query|quic|resolver|win32util|xfr)[./]"
    r"|^dns/(btree\w*|dnssec|dnssecalgs|transaction|versioned|zone|zonefile)[./]"
    r"|^aiohttp/(pytest_plugin|test_utils|worker)\.py"
    # The command lines, benchmarks and parsers of other dependencies.
    r"|^(idna/(__main__|cli)|jsonpatch_cli|google/protobuf/internal/\w+_benchmark)\.py"
    r"|^prometheus_client/(openmetrics/)?parser\.py"
)
_LICENSE: Final = re.compile(r"\.dist-info/(licenses/|LICEN[CS]E|COPYING|NOTICE)")


def collect() -> tuple[dict[str, bytes], dict[str, str]]:
    """Return the files by their path in ``site-packages``, and the licenses by their package."""
    paths = _own_files()
    own = _distribution("podwire")
    licenses = {}
    for each in (own, *_with_requirements(DEPENDENCIES)):
        if each.files is None:
            raise PodwireError(f"{each.name} has no list of its files; install it with pip")
        listed = {file.as_posix(): Path(str(file.locate())) for file in each.files}
        texts = (path.read_text("utf-8") for name, path in listed.items() if _LICENSE.search(name))
        licenses[f"{each.name} {each.version}"] = "\n".join(texts) or each.metadata["License"]
        if each is not own:
            paths |= listed
    files = {name: path.read_bytes() for name, path in paths.items() if not _UNUSED.search(name)}
    return files, licenses


def _own_files() -> dict[str, Path]:
    """Find Podwire's files by its imports: an editable installation does not list them."""
    found = {}
    for package in ("podwire", "podwire.emulator", "podwire.agents", "podwire.etcd"):
        root = Path(importlib.import_module(package).__path__[0])
        # This does not follow a checkout's links from "podwire" to the other three.
        for path in root.rglob("*"):
            if path.is_file():
                found[str(PurePosixPath(*package.split("."), *path.relative_to(root).parts))] = path
    return found


def _distribution(name: str) -> importlib.metadata.Distribution:
    try:
        return importlib.metadata.distribution(name)
    except importlib.metadata.PackageNotFoundError:
        raise PodwireError(f"{name} is not installed; install Podwire with pip") from None


def _with_requirements(names: tuple[str, ...]) -> list[importlib.metadata.Distribution]:
    """Return these packages and all that they require, except for extras and older Pythons."""
    found = {}
    pending = list(names)
    while pending:
        each = _distribution(pending.pop())
        if each.name not in found:
            found[each.name] = each
            plain = (line for line in each.requires or () if ";" not in line)
            pending += (re.split(r"[^\w.-]", line)[0] for line in plain)
    return list(found.values())

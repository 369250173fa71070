"""Writes the folders of stored data and of manuals, by running a given commit.

    python -m tests.released.write etcd CHECKOUT tests/released/etcd-2
    python -m tests.released.write cluster CHECKOUT tests/released/cluster-3 [NAME ...]
    python -m tests.released.write machines CHECKOUT tests/released/machines-2
    python -m tests.released.write images CHECKOUT tests/released/images-2
    python -m tests.released.write manual CHECKOUT tests/released/manual-VERSION
    python -m tests.released.write replays CHECKOUT tests/released/replays-COMMIT [NAME ...]
    python -m tests.released.write sessions CHECKOUT tests/released/sessions-2

CHECKOUT is a folder with a checkout of the commit, run with this Python's packages; kubectl must be
installed.  Tests find the new folder by themselves.  Everything is made by the command line and by
HTTP, so that it works whatever the modules of the commit are called.  Keys, certificates and tokens
in the data are those of clusters that lived for this only.

NAME selects among the clusters or the search examples.  ``machines`` needs root, and so does the
cluster ``real``, which has the real control plane.  ``sessions`` needs the browser's version of
Python.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import json
import os
import re
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any

from podwire.emulator.base.browser_mode import AS_IN_BROWSER
from tests.released.checkout import CACHE, Checkout, pack
from tests.released.etcd_requests import HIDDEN, ROOT, fill_log, fill_snapshot, trigger_snapshot
from tests.released.etcd_state import EtcdReader
from tests.released.kube_objects import objects
from tests.released.machines import install, join, start_web, until_web_responds
from tests.released.manual import (
    cluster_files,
    command_line,
    examples,
    outputs,
    pytest_names,
    python_names,
    variables,
)
from tests.released.manual.recorded import ARCHIVE
from tests.support.harness import wait_for
from tests.support.machines import Hosts
from tests.support.programs import image_archives as archives
from tests.support.upstream import CURRENT, server_directory

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from tests.support.machines import Host

INPUTS = Path(__file__).parent / "inputs"
NETWORKS = ("flannel", "calico", "gossip", "weave")
# These start without a pod network, which the manifest ``inputs/NAME-manifest.yaml`` installs.
INSTALLED = ("calico-bird", "calico-vxlan")
CLUSTERS = (*NETWORKS, *INSTALLED, "flannel-dual", "gossip-dual", "calico-racks", "gateway", "real")
EXAMPLES = ("checkout", "election", "leases", "payments", "storefront")
IMAGES = ("shop:1", "registry.example/acme/tool:2")
SHORTEST_LEASE_S = 600


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("what", choices=(*WRITERS, *NAMED_WRITERS))
    parser.add_argument("checkout", type=Path)
    parser.add_argument("folder", type=Path)
    parser.add_argument("names", nargs="*", metavar="NAME")
    args = parser.parse_args()
    write_named, names = NAMED_WRITERS.get(args.what, (None, ()))
    if not {*args.names} <= {*names}:
        parser.error(f"{args.what!r} takes {', '.join(names) or 'no names'}")
    selected = [functools.partial(write_named, name) for name in args.names or names]
    args.folder.mkdir(parents=True, exist_ok=args.what in NAMED_WRITERS)
    for write in selected or [WRITERS[args.what]]:
        with tempfile.TemporaryDirectory(prefix="pw-") as room:
            checkout = Checkout(args.checkout.resolve(), Path(room))
            (args.folder / "commit.txt").write_text(checkout.commit() + "\n")
            write(checkout, args.folder)


@contextlib.contextmanager
def serving(checkout: Checkout, data: Path, *flags: str) -> Iterator[str]:
    """Run the checkout's etcd on a directory; yields its host and port."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        address = f"127.0.0.1:{probe.getsockname()[1]}"
    flags = ("--data-dir", str(data), "--listen-client-urls", f"http://{address}", *flags)
    with checkout.running("etcd", *flags):
        wait_for("etcd answers", lambda: _answers(address))
        yield address


def _answers(address: str) -> bool:
    host, _, port = address.partition(":")
    try:
        socket.create_connection((host, int(port)), 1).close()
    except OSError:
        return False
    return True


def write_etcd(checkout: Checkout, folder: Path) -> None:
    """Write the directory of an etcd with a snapshot, a log, users and an alarm."""
    data = checkout.room / "data"
    with serving(checkout, data, "--enable-v2") as address:
        fill_snapshot(EtcdReader(address), address)
    with serving(checkout, data, "--enable-v2", "--snapshot-count=1") as address:
        trigger_snapshot(EtcdReader(address, *ROOT))
        wait_for("there is a snapshot", lambda: list(data.glob("snap/*.snap")))
    with serving(checkout, data, "--enable-v2") as address:
        fill_log(EtcdReader(address, *ROOT), address)
    pack(data, folder / "data.tar.xz")
    with serving(checkout, data, "--enable-v2") as address:
        write_json(folder / "state.json", etcd_state(EtcdReader(address, *ROOT)))


def etcd_state(etcd: EtcdReader) -> dict[str, Any]:
    """The whole content of an etcd."""
    oldest, newest = etcd.revisions()
    return {
        "oldest revision": oldest,
        "newest revision": newest,
        "keys": etcd.keys(),
        "keys at the oldest revision": etcd.keys(oldest),
        "history": etcd.history(),
        "leases": etcd.leases(),
        "access": etcd.access(),
        "alarms": etcd.alarms(),
        "v2": etcd.v2(HIDDEN),
    }


def write_cluster(network: str, checkout: Checkout, release: Path) -> None:
    """Write the home of a cluster that was killed, its cluster file and its objects."""
    folder = release / network
    folder.mkdir()
    file = folder / "cluster.yaml"
    shutil.copy(INPUTS / f"{network}-cluster.yaml", file)
    named = ("--name", network)
    up = ("up", str(file), *named, "--detach")
    if network == "real":
        _start_real_control_plane(checkout, *up)
    else:
        checkout.podwire(*up)
    kubeconfig = checkout.podwire("kubeconfig", *named).strip()

    def kubectl(*argv: str) -> str:
        return checkout.run("kubectl", "--kubeconfig", kubeconfig, *argv)

    if network in INSTALLED:
        kubectl("apply", "-f", str(INPUTS / f"{network}-manifest.yaml"))
        kubectl("rollout", "status", "-n", "kube-system", "daemonset/calico-node", "--timeout=60s")
    kubectl("apply", "-f", str(INPUTS / "shop.yaml"))
    if network == "flannel":
        kubectl("apply", "-f", str(INPUTS / "kinds.yaml"))
        kubectl("wait", "--for=condition=Established", "crd/teas.example.org", "--timeout=60s")
        kubectl("apply", "-f", str(INPUTS / "custom.yaml"))
        kubectl("wait", "-n", "shop", "--for=condition=Complete", "job/opening", "--timeout=60s")
    elif network == "calico":
        kubectl("apply", "-f", str(INPUTS / "calico.yaml"))
    elif network == "gateway":
        kubectl("apply", "-f", str(INPUTS / "gateway.yaml"))
        kubectl("wait", "-n", "shop", "--for=condition=Programmed", "gateway/door", "--timeout=60s")
    elif network == "real":
        kubectl("apply", "-f", str(INPUTS / "absent-webhook.yaml"))
    elif network.endswith("-dual"):
        kubectl("apply", "-f", str(INPUTS / "dual-stack.yaml"))
    for workload in ("deployment/web", "daemonset/cleaner"):
        kubectl("rollout", "status", "-n", "shop", workload, "--timeout=60s")
    kubectl("wait", "-n", "shop", "--for=condition=Ready", "pod", "-l", "app", "--timeout=60s")
    # Otherwise the resumed cluster would replace one of them.
    wait_for("the DNS pods are spread", lambda: _are_dns_pods_spread(kubectl))
    kubectl("patch", "-n", "shop", "configmap/prices", "-p", '{"data": {"currency": "$"}}')
    write_json(folder / "changes.json", changes(checkout.podwire, *named), levels=1)
    write_json(folder / "objects.json", objects(kubectl, is_real=network == "real"), levels=1)
    status = json.loads(checkout.podwire("status", *named, "-o", "json"))
    roles = (status["supervisor"], status["etcd"], status["controlplane"], *status["nodes"])
    os.kill(roles[0]["pid"], signal.SIGKILL)
    wait_for("all processes ended", lambda: not any(_lives(role["pid"]) for role in roles))
    home = checkout.home / network
    pack_home(checkout, checkout.home, folder / "home.tar.xz")
    with serving(checkout, home / "etcd") as address:
        etcd = EtcdReader(address)
        write_json(folder / "etcd.json", cluster_state(etcd, etcd.revisions()[1]))
    shutil.rmtree(home)


def _are_dns_pods_spread(kubectl: Callable[..., str]) -> bool:
    """Return whether both DNS pods are ready, and each node without taints has one."""
    nodes = json.loads(kubectl("get", "nodes", "-o", "json"))["items"]
    untainted = {node["metadata"]["name"] for node in nodes if not node["spec"].get("taints")}
    path = "jsonpath={.items[*].endpoints[?(@.conditions.ready==true)].nodeName}"
    selector = "kubernetes.io/service-name=kube-dns"
    used = kubectl("get", "endpointslices", "-n", "kube-system", "-l", selector, "-o", path).split()
    return len(used) == 2 and untainted <= {*used}


def _start_real_control_plane(checkout: Checkout, *up: str) -> None:
    """Start a cluster without this host's name and the programs' own path, which it would store."""
    renamed = ("unshare", "--uts", "sh", "-c", 'hostname recorder && exec "$@"', "sh")
    with tempfile.TemporaryDirectory(prefix="kubernetes-") as programs:
        for program in server_directory(CURRENT).glob("kube-*"):
            shutil.copy(program, programs)
        checkout.run(*renamed, *checkout.argv(*up, "--kubernetes", programs))


def changes(podwire: Callable[..., str], *options: str) -> list[dict[str, Any]]:
    """Return the entries of a cluster's journal."""
    return list(json.loads(podwire("changes", *options, "-o", "json"))["changes"])


def write_machines(checkout: Checkout, folder: Path) -> None:
    """Write the homes of a first machine and of one that joined it, after a power loss."""
    with Hosts() as hosts:
        a, b = hosts.add("a"), hosts.add("b")
        for host in (a, b):
            install(host, checkout)
        a.podwire("up", str(INPUTS / "machines-cluster.yaml"), "--listen", a.ip, "--detach")
        join(b, a)
        start_web(a, "node-1")
        until_web_responds(a, "node-0")
        wait_for("the nodes report their shares of the range", lambda: _is_range_split(a))
        write_json(folder / "objects.json", objects(lambda *argv: a.kubectl(*argv).out), levels=1)
        listed = a.podwire("machines", "-o", "json").out.replace(str(a.home), "HOME")
        write_json(folder / "machines.json", json.loads(listed), levels=1)
        for host in (a, b):
            host.kill()
        for host in (a, b):
            shutil.rmtree(host.disk / ".kube", ignore_errors=True)  # kubectl's cache
            pack_home(checkout, host.disk, folder / f"{host.hostname}.tar.xz")


def _is_range_split(host: Host) -> bool:
    nodes = host.get("nodes")["items"]
    shares = [each["metadata"]["annotations"].get("podwire.dev/pod-subnets", "") for each in nodes]
    return all(shares) and len({share.rpartition("-")[2] for share in shares}) == len(nodes)


def pack_home(checkout: Checkout, home: Path, archive: Path) -> None:
    """Archive a home; raises AssertionError if it has a path or the name of this host."""
    paths = [checkout.path, CACHE, Path(sys.prefix)]
    # The configuration and the logs of a real control plane name the temporary home itself.
    if not (home / "real").exists():
        paths.append(Path(tempfile.gettempdir(), "pw-"))
    pattern = "|".join(re.escape(str(path)) for path in paths)
    name = rf"|(?<![\w+/-]){re.escape(socket.gethostname())}(?![\w+/-])"
    for file in filter(Path.is_file, home.rglob("*")):
        # A short name occurs by chance in binary files.
        wanted = pattern + name if file.suffix in (".json", ".log") else pattern
        found = re.search(wanted.encode(), file.read_bytes())
        assert found is None, f"{file} contains {found[0]!r}"
    pack(home, archive)


def cluster_state(etcd: EtcdReader, revision: int) -> dict[str, Any]:
    """Return a cluster's etcd at a revision, without leases that expire during the run."""
    return {
        "revision": revision,
        "keys": etcd.keys(revision),
        "leases": etcd.leases(shortest_s=SHORTEST_LEASE_S),
    }


def _lives(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def write_images(checkout: Checkout, folder: Path) -> None:
    """Write an image store with two images that share a layer."""
    base = archives.pack([archives.entry("base", b"shared\n")])
    for name in IMAGES:
        top = archives.pack([archives.entry("name", name.encode())])
        made = archives.image([base, top], {"Cmd": ["/base", name]})
        archive = archives.save_docker(checkout.room / "image.tar", name, made)
        checkout.podwire("images", "load", str(archive))
    pack(checkout.home, folder / "home.tar.xz")


def write_manual(checkout: Checkout, folder: Path) -> None:
    """Write what the manual shows, for test_manual.py and test_manual_examples.py."""
    write_json(folder / "command-line.json", command_line.record(checkout))
    write_json(folder / "cluster-files.json", cluster_files.record(checkout))
    write_json(folder / "python-names.json", python_names.record(checkout))
    write_json(folder / "pytest-names.json", pytest_names.record(checkout))
    write_json(folder / "variables.json", variables.record(checkout))
    write_json(folder / "outputs.json", outputs.record(checkout))
    write_json(folder / "examples.json", examples.record(checkout, folder / ARCHIVE))


def write_replay(example: str, checkout: Checkout, folder: Path) -> None:
    """Write the replay file of the search for an example's planted bug."""
    for file in checkout.path.glob(f"examples/testing/search/*{example}.py"):
        shutil.copy(file, checkout.room)
    _fail_pytest(checkout, "--runxfail", "-k", "planted")
    (replay,) = checkout.room.glob(".podwire-replays/*.yaml")
    shutil.copy(replay, folder / f"{example}.yaml")


def write_sessions(checkout: Checkout, folder: Path) -> None:
    """Write the files that the browser saves for a lesson and for a playground."""
    recorder = INPUTS.with_name("record_sessions.py")
    checkout.run(sys.executable, "-P", "-X", AS_IN_BROWSER, str(recorder), str(folder))


def _fail_pytest(checkout: Checkout, *options: str) -> str:
    """Run pytest in the checkout's ``room``, where a test must fail; return the output."""
    command = [sys.executable, "-m", "pytest", "-p", "podwire.pytest_plugin"]
    env = {**checkout.env, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    done = subprocess.run(
        [*command, *options], cwd=checkout.room, env=env, capture_output=True, text=True
    )
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stdout


WRITERS = {
    "etcd": write_etcd,
    "machines": write_machines,
    "images": write_images,
    "manual": write_manual,
    "sessions": write_sessions,
}
NAMED_WRITERS = {
    "cluster": (write_cluster, CLUSTERS),
    "replays": (write_replay, EXAMPLES),
}


def write_json(path: Path, value: Any, levels: int = 2) -> None:
    """Write a value as JSON, indented to this depth, with one line for each entry below."""
    path.write_text(_json(value, levels) + "\n")


def _json(value: Any, levels: int) -> str:
    if not levels or not value or not isinstance(value, dict | list):
        return json.dumps(value, ensure_ascii=False)
    if isinstance(value, dict):
        parts = [f"{json.dumps(name)}: {_json(part, levels - 1)}" for name, part in value.items()]
        return "{\n" + ",\n".join(parts) + "\n}"
    return "[\n" + ",\n".join(_json(part, levels - 1) for part in value) + "\n]"


if __name__ == "__main__":
    main()

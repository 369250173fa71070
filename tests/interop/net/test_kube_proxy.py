"""The real kube-proxy, run against Podwire's API server, writes the same rules as a node.

It runs under ``podwire join``, in a Linux network namespace that belongs to the test's cluster.
The cluster is dual-stack, and the rules of each IP version are compared.
"""

from __future__ import annotations

import asyncio
import difflib
import os
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final, NamedTuple

import pytest
import yaml

from podwire.emulator.kube.client.config import KubeConfig
from podwire.emulator.kube.client.resource import ENDPOINTSLICES, SERVICECIDRS, SERVICES
from podwire.emulator.kube.client.rest import RestClient
from tests.support.cluster.joined_programs import UserPodwire, skip_without_namespaces
from tests.support.harness import wait_for
from tests.support.net import proxy_services
from tests.support.net.proxy_services import NODE, ZONE
from tests.support.net.translate import translate

if TYPE_CHECKING:
    from collections.abc import Iterator

KUBE_PROXY: Final = Path.home() / ".cache/podwire-test-peers/kubernetes-server/bin/kube-proxy"
POD_CIDR: Final = "10.2.0.0/16,fd00:10:244::/56"
NODE_IPV6: Final = "fd00:172:17::4:201"
DEADLINE_S: Final = 90.0
# Start the program only if its network namespace differs from the test's, which is $0.  In nftables
# mode it serves node ports at the Node's addresses only if a device has them.
IN_OTHER_NAMESPACE: Final = (
    '[ "$(readlink /proc/self/ns/net)" != "$0" ] && sysctl -qw net.ipv6.conf.lo.disable_ipv6=0 && '
    f'ip address replace {NODE_IPV6}/128 dev lo && exec "$@"'
)
# With these values kube-proxy leaves the host's conntrack limits and its OOM score unchanged.
LEAVE_HOST_ALONE: Final = (
    "--conntrack-max-per-core=0",
    "--conntrack-tcp-timeout-established=0",
    "--conntrack-tcp-timeout-close-wait=0",
    "--oom-score-adj=0",
)
# kube-proxy writes the rules of Services to these chains in the random order of a Go map.
SHARED_CHAINS: Final = (
    "KUBE-SERVICES", "KUBE-EXTERNAL-SERVICES", "KUBE-NODEPORTS", "KUBE-PROXY-FIREWALL",
)  # fmt: skip

pytestmark = [
    pytest.mark.root,
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="kube-proxy needs root"),
    pytest.mark.skipif(not KUBE_PROXY.exists(), reason=f"{KUBE_PROXY} is not installed"),
]

Rules = dict[str, list[str]]


def without_nfacct(line: str) -> str:
    """Return a rule as kube-proxy writes it on a kernel without nfacct, such as a node's.

    Where the kernel has nfacct, kube-proxy counts two kinds of packets for its metrics: it adds a
    match to the rule that drops invalid packets, and a copy of each NodePort rule for 127.0.0.0/8.
    """
    if "--nfacct-name  localhost_nps_accepted_pkts" in line:
        return ""
    return line.replace(" -m nfacct --nfacct-name  ct_state_invalid_dropped_pkts", "")


def iptables_rules(text: str) -> Rules:
    """Return kube-proxy's rules in the output of iptables-save, by table and chain."""
    found: Rules = {}
    table = ""
    for line in map(without_nfacct, text.splitlines()):
        if line.startswith("*"):
            table = line[1:]
        elif line.startswith(":KUBE-"):
            found[f"{table} {line[1:].split()[0]}"] = []
        elif line.startswith("-A") and "KUBE-" in line:
            found.setdefault(f"{table} {line.split()[1]}", []).append(line)
    for place, rules in found.items():
        if place.split()[1] in SHARED_CHAINS:
            # The sort is stable: it keeps the order within a Service port, and the last rule.
            rules.sort(key=lambda rule: re.findall(r"default/[^ \"]+", rule) or ["~"])
    return found


def nftables_rules(text: str) -> Rules:
    """Return the lines of each chain, set and map of a table; elements are sorted."""
    found = {"table": text.splitlines()[:2]}
    for name, body in re.findall(r"^\t(\w+ \S+) \{\n(.*?)^\t\}", text, re.M | re.S):
        if name.startswith("chain endpoint-") and not body:
            continue  # kube-proxy flushes an unused chain first, and deletes it in a later sync
        head, _, elements = body.partition("elements = {")
        listed = sorted(each.strip() for each in elements.rstrip("}\n").split(","))
        found[name] = [*map(str.strip, head.strip().splitlines()), *filter(None, listed)]
    return found


MODES: Final = {
    "iptables": ({4: "iptables-save", 6: "ip6tables-save"}, iptables_rules),
    "nftables": ({4: "nft list ruleset ip", 6: "nft list ruleset ip6"}, nftables_rules),
}


class Peers(NamedTuple):
    """A cluster, and the real kube-proxy on one of its nodes."""

    cluster: UserPodwire
    mode: str
    process: subprocess.Popen[bytes]
    log: Path

    def rules(self, version: int) -> tuple[Rules, Rules]:
        """Return the rules of the real kube-proxy and of the node."""
        assert self.process.poll() is None, self.log.read_text()
        commands, parse = MODES[self.mode]
        command = commands[version].split()
        real, ours = self.cluster.join(NODE, *command), self.cluster.node(NODE, *command)
        return parse(real.out), parse(ours.out)

    def wait_until_equal(self, version: int, without: str) -> str:
        """Return the rules once both sides agree and no rule matches ``without``, or fail."""
        deadline = time.monotonic() + DEADLINE_S

        def settled() -> tuple[list[str], list[str]] | None:
            real, ours = (
                [f"{name}: {line}" for name in sorted(rules) for line in ["", *rules[name]]]
                for rules in self.rules(version)
            )
            is_done = real == ours and not re.search(without, "\n".join(ours))
            return (real, ours) if is_done or time.monotonic() > deadline else None

        real, ours = wait_for("equal rules", settled, within_s=2 * DEADLINE_S)
        if real != ours:
            lines = difflib.unified_diff(real, ours, "kube-proxy", "node", n=0, lineterm="")
            pytest.fail("\n".join([*lines, self.log.read_text()[-3000:]]), pytrace=False)
        assert not re.search(without, "\n".join(ours))
        return "\n".join(ours)


def kubeconfig_for_nodes(cluster: UserPodwire) -> Path:
    """Write a kubeconfig with the API server's address inside the cluster."""
    subset = cluster.get("endpoints", "kubernetes")["subsets"][0]
    config = yaml.safe_load(Path(cluster.env["KUBECONFIG"]).read_text())
    server = f"https://{subset['addresses'][0]['ip']}:{subset['ports'][0]['port']}"
    config["clusters"][0]["cluster"]["server"] = server
    path = cluster.home / "kube-proxy.kubeconfig"
    path.write_text(yaml.safe_dump(config))
    return path


async def create_services(cluster: UserPodwire) -> None:
    async with RestClient(
        KubeConfig.from_file(cluster.env["KUBECONFIG"]), rng=random.Random(1)
    ) as client:
        extra = {
            "metadata": {"name": "extra"},
            "spec": {"cidrs": ["10.99.0.0/24", translate("10.99.0.0/24", 6)]},
        }
        await client.create(SERVICECIDRS, extra)
        for obj in proxy_services.objects():
            obj["metadata"]["namespace"] = "default"
            status = obj.pop("status", None)
            await client.create(SERVICES if obj["kind"] == "Service" else ENDPOINTSLICES, obj)
            if status:
                name, body = obj["metadata"]["name"], {"status": status}
                await client.patch(SERVICES, "default", name, body, "merge", subresource="status")


@pytest.fixture(scope="module", params=MODES)
def peers(request: pytest.FixtureRequest) -> Iterator[Peers]:
    mode = request.param
    skip_without_namespaces()
    for program in (MODES[mode][0][4].split()[0], "kubectl"):
        if not shutil.which(program, path=f"{Path(sys.executable).parent}:{os.environ['PATH']}"):
            pytest.skip(f"{program} is not installed")
    with tempfile.TemporaryDirectory(prefix="pw-") as home:
        cluster = UserPodwire(Path(home), f"kp{os.getpid()}", None)
        cluster.dns = False
        file = cluster.home / "cluster.yaml"
        file.write_text(f"nodes: 1\nipFamily: dual\nkubeProxy: {{mode: {mode}}}\n")
        cluster.podwire("up", str(file), "--detach", "--with-parent")
        try:
            cluster.env["KUBECONFIG"] = cluster.podwire("kubeconfig").out.strip()
            asyncio.run(create_services(cluster))
            argv = cluster.words(
                "join", NODE, "--", "sh", "-c", IN_OTHER_NAMESPACE,
                os.readlink("/proc/self/ns/net"), str(KUBE_PROXY), *LEAVE_HOST_ALONE,
                f"--kubeconfig={kubeconfig_for_nodes(cluster)}", f"--hostname-override={NODE}",
                f"--proxy-mode={mode}", f"--cluster-cidr={POD_CIDR}",
                "--healthz-bind-address=127.0.0.1:11256", "--metrics-bind-address=127.0.0.1:11249",
            )  # fmt: skip
            log = cluster.home / "kube-proxy.log"
            with (
                log.open("wb") as output,
                subprocess.Popen(
                    argv, env=cluster.env, stdin=subprocess.DEVNULL, stdout=output, stderr=output
                ) as process,
            ):
                try:
                    yield Peers(cluster, mode, process, log)
                finally:
                    process.terminate()
        finally:
            cluster.podwire("down", check=False)


@pytest.mark.thorough("*-6")
@pytest.mark.parametrize("version", [4, 6])
def test_the_node_has_the_rules_of_the_real_kube_proxy(peers: Peers, version: int) -> None:
    def has_service_cidrs() -> bool:
        assert peers.process.poll() is None, peers.log.read_text()
        return '"Caches are synced" controller="serviceCIDR config"' in peers.log.read_text()

    wait_for("kube-proxy has listed the ServiceCIDRs", has_service_cidrs, within_s=DEADLINE_S)
    # A new zone causes a full sync; kube-proxy applies ServiceCIDRs only then.
    peers.cluster.kubectl("label", "node", NODE, f"topology.kubernetes.io/zone={ZONE}")
    # Until the node knows its zone, it also uses the endpoint that is hinted for another one.
    other_zone = re.sub("[.:]", "[.:]", translate("10.2.200.1", version))
    rules = peers.wait_until_equal(version, rf"default/plain-zoned\b.*{other_zone}\]?[:/]8080")
    for expected in ("sctp", "udp", "198.18.0.23", "203.0.113.0/25", "default/plain-zoned"):
        assert translate(expected, version) in rules
    assert f"default/ipv{version}-only" in rules
    assert f"default/ipv{10 - version}-only" not in rules
    assert (translate("10.99.0.0/24", version) in rules) == (peers.mode == "nftables")

    log = peers.log.read_text()
    assert not re.findall(r".*(?:failed to (?:watch|list)|watch ended).*", log, re.I)

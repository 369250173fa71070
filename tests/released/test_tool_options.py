"""The options of earlier releases still work in the tools on nodes and in pods."""

from __future__ import annotations

import shlex
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support.builders import SLEEP, pod, service

if TYPE_CHECKING:
    from collections.abc import Iterator

    from podwire import Cluster

OPTIONS = Path(__file__).parent / "interface-2" / "tool-options.txt"
# Prints the command line and its errors if it fails.
CHECK = """
check() {
  cd /tmp; rm -rf options; mkdir options; cd options; echo x > a; echo x > b
  sh -c "$1" </dev/null >/dev/null 2>../errors || { echo "$1: exit code $?"; head -n 2 ../errors; }
}
"""


def scripts() -> Iterator[tuple[str, str]]:
    """Yield each tool's name with a script that tries its options."""
    for section in OPTIONS.read_text().replace("\n  ", " | ").splitlines():
        if not section.startswith("#"):
            template, *options = section.split(" | ")
            lines = [shlex.join(["check", template.replace("{}", each)]) for each in options]
            yield template.split()[0], "\n".join([CHECK, *lines])


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1)
async def test_released_options_succeed(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    admin = {"securityContext": {"capabilities": {"add": ["NET_ADMIN"]}}}
    for name, image in (("netshoot", "nicolaka/netshoot"), ("busybox", "busybox")):
        await cluster.apply(pod(name, image=image, command=SLEEP, container=admin))
    await cluster.apply(pod("web"))
    await cluster.apply(service("web"))
    for name in ("netshoot", "busybox", "web"):
        await cluster.wait(f"pod/{name}")
    web = (await cluster.get("service/web"))["spec"]["clusterIP"]
    node = (await cluster.get("pod/web"))["status"]["hostIP"]
    await cluster.exec("busybox", "sh", "-c", "until wget -qO- -T 1 web; do sleep 1; done")

    failures, untried = [], {tool for tool, _ in scripts()}
    for place in ("node-0", "netshoot", "busybox"):
        for tool, script in scripts():
            # Nodes do not use the cluster's DNS.
            if place == "node-0" and "cluster.local" in script:
                continue
            prelude = f"export WEB={web} NODE={node}; which {tool} >/dev/null || exit 0; echo tried"
            done = await cluster.exec(place, "sh", "-c", prelude + script)
            if done.stdout:
                untried.discard(tool)
            failures += [f"{place}: {line}" for line in done.stdout.splitlines()[1:]]
    assert not failures, "\n".join(failures)
    assert not untried

    debug = await cluster.exec("netshoot", "nslookup", "-debug", "-type=A", "web")
    assert f"\n\tinternet address = {web}\n\tttl = " in debug.stdout


@pytest.mark.slow
@pytest.mark.podwire(time="virtual", nodes=1, era="2018")
async def test_released_options_of_docker_succeed(podwire_cluster: Cluster) -> None:
    cluster = podwire_cluster
    script = "echo old; sleep 100; echo new; sleep 86400"
    await cluster.apply(pod("talker", image="busybox", command=["sh", "-c", script]))
    await cluster.wait("pod/talker")
    script = """
    id=$(docker ps -q --filter name=k8s_main_talker_)
    until docker logs $id | grep -q new; do sleep 1; done
    docker logs --details --since 1m $id && docker version -f '{{.Server.Os}}' &&
    docker exec -u root --privileged $id true && docker ps -s > /dev/null &&
    docker logs -t $id > /dev/null
    """
    done = await cluster.exec("node-0", "sh", "-c", script)
    assert (done.exit_code, done.stdout) == (0, "new\nlinux\n")
    assert "docker: warning: --size is not emulated" in done.stderr

"""No file on a machine's disk can take its shell, or keep it from booting.

The files are discovered, so those of a new daemon are covered too: everything that is on the disk
after a workout, and everything that the daemons have looked for in vain.
"""

from __future__ import annotations

import asyncio
import builtins
import contextlib
import io
import os
from pathlib import Path

import pytest

import podwire
from podwire.emulator.base.files.removal import remove
from tests.support.builders import pod
from tests.support.paths import ROOT

NODE = "node-0"
SETUPS = {
    "flannel": {},
    "calico": {"network": "calico"},
    "gossip": {"network": "gossip"},
    "weave": {"network": "weave"},
    "routed": {"network": ROOT / "examples/routing/distance_vector.py"},
    "router": {"racks": 1},
    "flannel-2017": {"era": "2017"},
    "flannel-pods": {"system_pods": True},
    "calico-pods": {"network": "calico", "system_pods": True},
}
# What takes the place of a file.
DAMAGES = {
    "empty": Path.touch,
    "not text": lambda path: path.write_bytes(b"{\xff\x00"),
    "other JSON": lambda path: path.write_text("[{}]"),
    "missing": lambda path: None,
    "directory": Path.mkdir,
}
# A daemon that lists a directory may read whatever sorts first.
STRAY_FILES = ("00-stray.conf", "00-stray.json")
# Virtual seconds in which daemons act on a step of the workout.
NOTICE_S = 2


def run(scenario, *, dns=False, **options):
    async def main():
        async with podwire.Cluster(time="virtual", nodes=1, dns=dns, **options) as cluster:
            await scenario(cluster)

    podwire.run(main, time="virtual", seed=0)


@contextlib.contextmanager
def recorded_paths():
    """Collect the paths that this process opens or looks up, and stray ones where it lists."""
    paths = set()

    def recording(function, names):
        def call(path=".", *arguments, **options):
            if isinstance(path, str | Path):
                paths.update(Path(path, name) for name in names)
            return function(path, *arguments, **options)

        return call

    with pytest.MonkeyPatch.context() as patch:
        for module, name in ((os, "stat"), (os, "open"), (io, "open"), (builtins, "open")):
            patch.setattr(module, name, recording(getattr(module, name), [""]))
        for name in ("listdir", "scandir"):
            patch.setattr(os, name, recording(getattr(os, name), STRAY_FILES))
        yield paths


@contextlib.contextmanager
def damaged(paths, damage):
    """Replace files or directories, and afterwards put back what was there."""
    files = [each for path in paths for each in (path, *path.rglob("*")) if each.is_file()]
    contents = {each: each.read_bytes() for each in files}
    for path in paths:
        remove(str(path))
        path.parent.mkdir(parents=True, exist_ok=True)
        DAMAGES[damage](path)
    yield
    for path in paths:
        remove(str(path))
    for path, content in contents.items():
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)


class Machine:
    """The machine whose disk is damaged."""

    def __init__(self, cluster, name=NODE):
        self.cluster, self.name = cluster, name
        self.host = cluster._machines._node(name)
        self.root = self.host.config.root
        self._looked_up = set()

    async def sh(self, line):
        return (await self.cluster.exec(self.name, "sh", "-c", line)).stdout.strip()

    async def until_printed(self, line, text):
        async with asyncio.timeout(600):
            while text not in await self.sh(line):
                await asyncio.sleep(1)

    async def reboot(self):
        async with self.cluster.poweroff(self.name):
            pass

    async def discover(self):
        await self.cluster.apply(pod("old", NODE))
        with recorded_paths() as paths:
            await self.work_out()
        await self.check_health()
        self._looked_up = {path for path in paths if self.root in path.parents}

    def paths(self):
        """Return the files and the directories; the names of some change with each boot."""
        # The names of temporary files begin with a dot, and are never used again.
        paths = {each for each in self._looked_up if each.parent.is_dir() and each.name[0] != "."}
        paths |= {*self.root.rglob("*")}
        directories = {each for each in paths if each.is_dir()}
        return sorted(paths - directories), sorted(directories)

    async def work_out(self):
        """Make the daemons use their files: for a pod, at their restart, and at a reboot."""
        for step in (
            lambda: self.cluster.apply(pod("new", NODE)),
            lambda: self.sh("systemctl restart '*'"),
            self.reboot,
        ):
            await step()
            await asyncio.sleep(NOTICE_S)
            assert self.host.error is None
            assert self.host.is_ready
            assert await self.sh("echo alive") == "alive"

    async def check_health(self):
        """Without a restart, both pods answer and can be deleted, and all daemons run."""
        for name in ("old", "new"):
            async with asyncio.timeout(600):
                while not await self._answers(name):
                    await asyncio.sleep(2)
        await self.cluster.delete("pod/new")
        await self.cluster.wait("pod/new", "delete")
        await self.until_printed("systemctl --state failed,inactive", "0 loaded units")

    async def _answers(self, name):
        ip = (await self.cluster.get(f"pod/{name}"))["status"].get("podIP")
        return ip and "nginx" in (await self.cluster.exec(NODE, "curl", "-m1", ip)).stdout

    async def survive(self, paths, damage):
        print(damage, *(path.relative_to(self.root) for path in paths))  # shown after a failure
        with damaged(paths, damage):
            await self.work_out()
        await self.check_health()


async def discovered(cluster, setup):
    machine = Machine(cluster, "tor-0" if setup == "router" else NODE)
    await machine.discover()
    # It does not exist, so only the recording can have found it.
    assert machine.root / "etc/rc.local" in machine.paths()[0]
    return machine


@pytest.mark.slow
@pytest.mark.thorough("routed", "router", "flannel-*", "calico-*", "calico", "weave")
@pytest.mark.parametrize("setup", SETUPS)
def test_all_files_are_damaged_together(setup):
    async def scenario(cluster):
        machine = await discovered(cluster, setup)
        for damage in DAMAGES:
            files, _ = machine.paths()
            await machine.survive(files, damage)
        await machine.survive(sorted(machine.root.iterdir()), "empty")

    run(scenario, **SETUPS[setup])


@pytest.mark.slow
@pytest.mark.thorough(repeats="test_all_files_are_damaged_together")
@pytest.mark.parametrize("setup", SETUPS)
def test_each_file_is_damaged_alone(setup):
    """One damaged file can keep a daemon from reading the next."""

    async def scenario(cluster):
        machine = await discovered(cluster, setup)
        files, directories = machine.paths()
        for paths, damages in ((files, DAMAGES), (directories, ("empty", "missing"))):
            for path in paths:
                for damage in damages:
                    await machine.survive([path], damage)

    run(scenario, **SETUPS[setup])


@pytest.mark.slow
def test_failures_name_the_file_and_end_with_its_repair():
    async def scenario(cluster):
        node = Machine(cluster)
        conf, subnet = "/etc/cni/net.d/05-mine.conf", "/run/flannel/subnet.env"
        await node.sh(f"touch {conf}")
        await node.until_printed("kubectl get nodes -o json", f"configuration {conf}: ")
        [finding] = await cluster.diagnose()
        assert (finding.kind, conf in finding.cause) == ("no-pod-network", True)
        await cluster.apply(pod("waiting", NODE))
        [finding] = await cluster.diagnose()
        assert conf in finding.effects[0]
        await node.sh(f"rm {conf}")
        await node.until_printed("kubectl get nodes", " Ready")

        await node.sh(f"rm {subnet}; mkdir {subnet}; systemctl restart flanneld")
        await node.until_printed("systemctl status flanneld", "failed (Result: exit-code)")
        problem = f" {subnet}: Is a directory"
        assert problem in await node.sh("journalctl -u flanneld")
        assert any(problem in str(finding) for finding in await cluster.diagnose())
        stop = "systemctl stop flanneld; systemctl is-active flanneld; systemctl start flanneld"
        assert await node.sh(stop) == "inactive"
        await node.until_printed("systemctl is-active flanneld", "failed")
        await node.sh(f"rmdir {subnet}")
        await node.until_printed(f"cat {subnet}", "FLANNEL_SUBNET")
        assert await node.sh("systemctl is-active flanneld") == "active"

    run(scenario)


@pytest.mark.slow
def test_a_nodes_resolv_conf_is_blamed_instead_of_the_corefile():
    async def scenario(cluster):
        node = Machine(cluster)
        original = await node.sh("cat /etc/resolv.conf")
        await node.sh(": > /etc/resolv.conf")
        await node.reboot()
        await node.until_printed("kubectl get pods -A", "CrashLoopBackOff")
        [finding] = await cluster.diagnose()
        assert finding.cause.startswith(f"/etc/resolv.conf on {NODE} ")
        assert f"echo {original} > /etc/resolv.conf" in finding.remedy

    run(scenario, dns=True)

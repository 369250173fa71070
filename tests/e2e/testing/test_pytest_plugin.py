"""The pytest plugin in separate pytest runs: with the usual frameworks, and when a test fails."""

from __future__ import annotations

import re
import subprocess
import sys
from typing import TYPE_CHECKING

import pytest

from podwire.emulator.net.wire import pcapng
from tests.support.inner_pytest import environment, run_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e


def test_tests_that_share_a_cluster_do_not_see_each_other(tmp_path: Path) -> None:
    code, out = run_pytest(
        tmp_path,
        {
            "conftest.py": """
                import pytest

                @pytest.fixture(scope="session")
                def podwire_settings():
                    return {"nodes": 2, "dns": False}
            """,
            "test_shared.py": """
                import unittest

                import pytest
                from podwire.emulator.kube.client.errors import ApiError

                OBJECTS = '''
                apiVersion: v1
                kind: Namespace
                metadata: {name: mine}
                ---
                apiVersion: v1
                kind: ConfigMap
                metadata: {name: settings, namespace: mine}
                ---
                apiVersion: apps/v1
                kind: Deployment
                metadata: {name: web}
                spec:
                  selector: {matchLabels: {app: web}}
                  template:
                    metadata: {labels: {app: web}}
                    spec: {containers: [{name: web, image: nginx}]}
                '''

                @pytest.mark.asyncio
                async def test_one_makes_and_breaks_things(podwire_shared):
                    await podwire_shared.apply(OBJECTS)
                    await podwire_shared.wait("deployment/web")
                    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-0"}}
                    node["metadata"]["labels"] = {"mine": "yes"}
                    await podwire_shared.apply({**node, "spec": {"unschedulable": True}})
                    await podwire_shared.cut("node-0", "node-1").__aenter__()

                # pytest-asyncio leaves those alone that do not have its marker.
                async def test_another_finds_nothing_of_it(podwire_shared):
                    for name in ("deployment/web", "namespace/mine"):
                        with pytest.raises(ApiError):
                            await podwire_shared.get(name)
                    node = await podwire_shared.get("node/node-0")
                    assert "mine" not in node["metadata"]["labels"]
                    assert not node["spec"].get("unschedulable")
                    assert (await podwire_shared.trace("node-0", "node-1")).delivered

                class Case(unittest.IsolatedAsyncioTestCase):
                    @pytest.fixture(autouse=True)
                    def _take(self, podwire_shared):
                        self.cluster = podwire_shared

                    async def test_it_works_in_unittest(self):
                        assert (await self.cluster.exec("node-1", "hostname")).stdout == "node-1\\n"
            """,
        },
        "-Werror",
    )
    assert code == 0, out
    assert "3 passed" in out


def test_a_failed_tests_report_shows_its_cluster(tmp_path: Path) -> None:
    code, out = run_pytest(
        tmp_path,
        {
            "test_failing.py": """
                import pytest

                POD = '''
                apiVersion: v1
                kind: Pod
                metadata: {name: broken}
                spec: {containers: [{name: main, image: nowhere.example/nothing}]}
                '''
                PING = ("ping", "-c1", "172.17.4.1")

                @pytest.mark.podwire(nodes=1, dns=False)
                @pytest.mark.asyncio
                async def test_fails(podwire_cluster):
                    print("cluster", podwire_cluster.name)
                    await podwire_cluster.apply(POD)
                    assert not (await podwire_cluster.exec("node-0", *PING)).exit_code
                    refused = "{.status.containerStatuses[0].state.waiting.message}"
                    await podwire_cluster.wait("pod/broken", f"jsonpath={refused}")
                    await podwire_cluster.wait("pod/broken", timeout=0.1)

                @pytest.fixture(scope="session")
                def podwire_settings():
                    return {"nodes": 1, "dns": False}

                def test_passes(podwire_shared):
                    pass
            """,
        },
        "--podwire-keep",
        "--podwire-capture=packets",
    )
    assert code == 1, out
    assert "default/broken: Pending; main: " in out
    assert re.search("ErrImagePull|ImagePullBackOff", out)
    assert "podwire: recent events" in out
    (file,) = (tmp_path / "packets").iterdir()
    assert file.name == "test_failing.py-test_fails-node-0.pcapng"
    assert file.stat().st_mode & 0o777 == 0o600
    blocks = pcapng.parse_blocks(file.read_bytes())
    assert any(block.type == pcapng.ENHANCED_PACKET for block in blocks)
    found = re.search(r"podwire down --name (test-\w+)", out)
    assert found is not None
    env = environment(tmp_path)
    down = (sys.executable, "-m", "podwire", "down", "--name", found[1])
    ended = subprocess.run(down, env=env, capture_output=True, text=True, check=True)
    assert ended.stdout == f"cluster '{found[1]}' is down\n"


def test_reports_cover_fixtures_and_only_their_own_test(tmp_path: Path) -> None:
    source = """
        import asyncio
        import pytest

        async def degrade(cluster, size):
            async with cluster.mtu("node-0", size):
                await cluster.exec("node-0", "ping", "-c1", "172.17.4.1")

        @pytest.fixture(scope="session")
        def podwire_settings():
            return {"nodes": 1, "dns": False}

        @pytest.fixture
        def bad_setup(podwire_shared):
            asyncio.run(degrade(podwire_shared, 1302))
            raise RuntimeError

        @pytest.fixture
        def bad_teardown(podwire_shared):
            yield
            asyncio.run(degrade(podwire_shared, 1303))
            raise RuntimeError

        @pytest.fixture
        async def bad_virtual(podwire_cluster):
            yield
            await degrade(podwire_cluster, 1304)
            raise RuntimeError

        async def test_passes(podwire_shared):
            await degrade(podwire_shared, 1301)

        def test_setup(bad_setup):
            pass

        def test_teardown(bad_teardown):
            pass

        @pytest.mark.podwire(time="virtual", nodes=1, dns=False)
        async def test_virtual(bad_virtual):
            pass
    """
    options = ("--podwire-keep", "--podwire-capture=packets")
    _, out = run_pytest(tmp_path, {"test_it.py": source}, *options)
    assert re.findall(r"fault: eth0 of node-0 has the MTU (\d+)", out) == ["1302", "1303", "1304"]
    assert out.count("podwire: --podwire-keep has no effect") == 3
    files = sorted((tmp_path / "packets").iterdir())
    assert [each.name.split("-")[1] for each in files] == [
        "test_setup",
        "test_teardown",
        "test_virtual",
    ]
    assert {each.stat().st_mode & 0o777 for each in files} == {0o600}
    blocks = pcapng.parse_blocks(files[-1].read_bytes())
    assert any(block.type == pcapng.ENHANCED_PACKET for block in blocks)

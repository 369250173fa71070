"""Clusters and servers that outlive a test, and the reports of clusters that users create."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

import pytest

from tests.support.inner_pytest import run_plain_pytest, run_pytest

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = pytest.mark.e2e

CONFTEST: Final = """
    import podwire
    import pytest
    from aiohttp import web

    @pytest.fixture(scope="session")
    def podwire_settings():
        return {"nodes": 1, "dns": False}

    @pytest.fixture(scope="session")
    def app():
        async def page(request):
            return web.Response(text="open")

        def create():
            app = web.Application()
            app.router.add_get("/", page)
            return app

        return create

    @pytest.fixture(scope="session")
    def fetch():
        async def fetch(cluster, name="shop"):
            address = (await cluster.get(f"service/{name}"))["spec"]["clusterIP"]
            async with cluster.session() as http:
                return await (await http.get(f"http://{address}/")).text()

        return fetch
"""
STOPPED: Final = "the served code of pod/shop cannot respond, because its event loop is not running"


def failures(out: str) -> dict[str, str]:
    """Return the report of each failed test by its name."""
    parts = re.split(r"(?m)^_+ (?:ERROR at \w+ of )?(test_\w+)\S* _+$", out)
    texts = (re.split(r"(?m)^=+ ", each)[0] for each in parts[2::2])
    return dict(zip(parts[1::2], texts, strict=True))


def test_a_server_of_the_session_suits_every_test_and_outlasts_their_faults(tmp_path: Path) -> None:
    source = """
        import gc
        import urllib.request

        import podwire
        import pytest

        @pytest.fixture(scope="session")
        def shop(podwire_session, app):
            with podwire.SyncCluster(cluster=podwire_session) as cluster:
                with cluster.serve(app, name="shop", port=80):
                    yield cluster.url("shop")

        @pytest.fixture(scope="module")
        def slow(podwire_session, shop):
            with podwire.SyncCluster(cluster=podwire_session) as cluster:
                with cluster.impair("shop", delay="1ms", may_miss=True):
                    yield

        LEFT = []

        async def test_crash(shop, podwire_shared, fetch):
            async with podwire_shared.crash("shop"):
                pass

        def test_recovered(shop):
            with urllib.request.urlopen(shop, timeout=60) as response:
                assert response.read() == b"open"

        @pytest.mark.asyncio(loop_scope="module")
        async def test_leaves_a_fault(shop, slow, podwire_shared):
            LEFT.append(podwire_shared.cut("shop", may_miss=True))
            await LEFT[0].__aenter__()

        @pytest.mark.asyncio
        async def test_only_the_fixtures_fault_is_active(shop, slow, podwire_shared, fetch):
            (fault,) = (await podwire_shared.topology()).faults
            assert "1ms" in str(fault).replace(" ", "")
            assert await fetch(podwire_shared) == "open"

        def test_the_url_survives_the_other_loops(shop):
            gc.collect()
            with urllib.request.urlopen(shop, timeout=60) as response:
                assert response.read() == b"open"

        async def test_deletes(shop, podwire_shared):
            await podwire_shared.delete("pod/shop")

        @pytest.mark.podwire(time="virtual")
        async def test_virtual(shop):
            pass

        @pytest.mark.podwire(explore=2)
        def test_search(shop, podwire_cluster):
            pass
    """
    _, out = run_pytest(tmp_path, {"conftest.py": CONFTEST, "test_it.py": source})
    assert "6 passed" in out, out
    assert "the program of pod/shop has ended during the test" in out
    found = failures(out)
    assert 'podwire_session does not support time="virtual"' in found["test_virtual"]
    assert "cannot be combined with the fixture podwire_session" in found["test_search"]
    assert "has left the fault" not in out
    assert "event loop is not running" not in out


def test_a_stopped_loop_of_pytest_asyncio_is_reported_with_its_scope(tmp_path: Path) -> None:
    source = """
        import asyncio
        import urllib.request

        import aiohttp
        import podwire
        import pytest
        import pytest_asyncio

        @pytest_asyncio.fixture(scope="module", loop_scope="session")
        async def cluster(app):
            async with podwire.Cluster(nodes=1, dns=False) as cluster:
                async with cluster.serve(app, name="shop", port=80):
                    yield cluster

        @pytest_asyncio.fixture(scope="module", loop_scope="session")
        async def url(cluster):
            return await cluster.url("shop")

        @pytest.mark.asyncio
        async def test_needs_no_response(cluster):
            await cluster.get("pod/shop")

        @pytest.mark.asyncio
        async def test_request(cluster, fetch):
            await fetch(cluster)

        def test_url(url):
            urllib.request.urlopen(url, timeout=0.1)

        @pytest.mark.asyncio(loop_scope="session")
        async def test_same_loop(cluster, fetch):
            assert await fetch(cluster) == "closed"
    """
    _, out = run_pytest(tmp_path, {"conftest.py": CONFTEST, "test_it.py": source})
    assert "3 failed, 1 passed" in out, out
    found, marker = failures(out), 'pytest.mark.asyncio(loop_scope="session")'
    assert f"UsageError: {STOPPED}" in found["test_request"]
    assert (
        f"'cluster'. Replace the test's marker with this line: @{marker}" in found["test_request"]
    )
    assert STOPPED in found["test_url"]
    assert f"'async def', and add this line to its file: pytestmark = {marker}" in found["test_url"]
    assert "assert 'open' == 'closed'" in found["test_same_loop"]
    assert "event loop" not in found["test_same_loop"]
    assert re.search(f"(?s)warnings summary.*test_needs_no_response.*Warning: {STOPPED}", out)


@pytest.mark.thorough("auto")
@pytest.mark.parametrize("mode", ["strict", "auto"])
def test_an_async_test_without_a_marker_gets_the_line_that_fixes_it(
    tmp_path: Path, mode: str
) -> None:
    conftest = f"""{CONFTEST}
    import pytest_asyncio

    @pytest_asyncio.fixture(scope="session", loop_scope="session")
    async def shop(podwire_session, app):
        async with podwire_session.serve(app, name="shop", port=80):
            yield podwire_session
    """
    source = """
        import pytest
        {for_file}

        async def test_unmarked(shop, fetch):
            assert await fetch(shop) == "open"

        @pytest.mark.asyncio
        class TestMarked:
            {for_test}
            async def test_method(self, shop, fetch):
                assert await fetch(shop) == "open"
    """
    marker = 'pytest.mark.asyncio(loop_scope="session")'
    for_file, for_test = f"pytestmark = {marker}", f"@{marker}"
    files = {
        "conftest.py": conftest,
        "test_it.py": source.format(for_file="", for_test=""),
        "test_fixed.py": source.format(for_file=for_file, for_test=for_test),
    }
    _, out = run_pytest(tmp_path, files, f"--asyncio-mode={mode}")
    assert "2 failed, 2 passed" in out, out
    assert f"'shop'. Add this line to the test's file: {for_file}" in failures(out)["test_unmarked"]
    assert f"'shop'. Add this line above the test: {for_test}" in out


def test_a_fixture_that_pytest_rejects_gets_a_remedy(tmp_path: Path) -> None:
    source = """
        import pytest

        @pytest.fixture(scope="session")
        def podwire_session():
            pass  # no cluster needs to start

        @pytest.fixture(scope="module")
        def own(podwire_cluster):
            pass

        @pytest.fixture(scope="module")
        def shared(podwire_shared):
            pass

        @pytest.fixture(scope="module")
        def other(tmp_path):
            pass

        @pytest.fixture(scope="module")
        async def shop(podwire_session):
            pass

        def test_own(own):
            pass

        def test_shared(request):
            request.getfixturevalue("shared")

        def test_other(other, podwire_session):
            pass

        async def test_async(shop):
            pass
    """
    _, out = run_plain_pytest(tmp_path, {"test_it.py": source})
    found = failures(out)
    for name in ("test_own", "test_shared"):
        assert "request podwire_session instead" in found[name], out
    assert "podwire:" not in found["test_other"]
    assert "Make 'shop' synchronous" in found["test_async"]


def test_a_stopped_loop_of_anyio_is_reported_with_its_marker(tmp_path: Path) -> None:
    source = """
        import pytest

        @pytest.fixture(scope="session")
        def anyio_backend():
            return "asyncio"

        @pytest.fixture(scope="session")
        async def shop(anyio_backend, podwire_session, app):
            async with podwire_session.serve(app, name="shop", port=80):
                yield

        @pytest.mark.anyio
        async def test_crash(shop, podwire_shared):
            async with podwire_shared.crash("shop"):
                pass

        @pytest.mark.anyio
        async def test_marked(shop, podwire_shared, fetch):
            assert await fetch(podwire_shared) == "open"

        def test_synchronous(shop, podwire_shared, fetch):
            import asyncio
            from concurrent.futures import ThreadPoolExecutor

            with ThreadPoolExecutor() as pool:
                pool.submit(asyncio.run, fetch(podwire_shared)).result()
    """
    files = {"conftest.py": CONFTEST, "test_it.py": source}
    _, out = run_plain_pytest(tmp_path, files, "-p", "anyio.pytest_plugin")
    assert "1 failed, 2 passed" in out, out
    assert f"UsageError: {STOPPED}" in out
    assert "add this line to its file: pytestmark = pytest.mark.anyio" in out


def test_every_cluster_reports_the_period_of_the_failed_test(tmp_path: Path) -> None:
    source = """
        import podwire
        import pytest

        @pytest.fixture(scope="module")
        def cluster():
            with podwire.SyncCluster(nodes=2, dns=False) as cluster:
                yield cluster

        KEPT = []

        def test_earlier(cluster):
            KEPT.append(cluster)
            with cluster.impair("node-0", "node-1", delay="7ms", may_miss=True):
                pass

        def test_fixture(cluster):
            with cluster.cut("node-0", "node-1"):
                assert not cluster.exec("node-0", "ping", "-c1", "-W0.1", "node-1").exit_code

        def test_global():
            with KEPT[0].cut("node-0", "node-1"):
                assert False

        def test_requested_late(request):
            with request.getfixturevalue("cluster").cut("node-0", "node-1"):
                assert False

        @pytest.mark.podwire(nodes=1, dns=False)
        def test_over_the_limit(podwire_cluster, monkeypatch):
            monkeypatch.setattr("podwire.testing.plugin.cluster_watch.MAX_RUNNING", 1)
            assert False, f"expected: It omits {KEPT[0].name}!"

        def test_unrelated():
            assert False

        LEFT = []

        def test_leaves_a_fault(cluster):
            LEFT.append(cluster.impair("node-0", "node-1", delay="9ms", may_miss=True))
            LEFT[0].__enter__()

        def test_next(cluster):
            LEFT[0].__exit__(None, None, None)

        def test_body():
            with podwire.SyncCluster(nodes=2, dns=False) as own, own.cut("node-0", "node-1"):
                assert False

        def test_finally():
            own = podwire.Cluster(nodes=2, dns=False).start()
            try:
                with podwire.SyncCluster(cluster=own) as sync, sync.cut("node-0", "node-1"):
                    pass
                assert False
            finally:
                own.stop()

        def test_virtual_body():
            async def main():
                async with podwire.Cluster(nodes=2, dns=False, time="virtual") as own:
                    async with own.cut("node-0", "node-1"):
                        assert False

            podwire.run(main, time="virtual")

        @pytest.mark.podwire(time="virtual")
        async def test_marker(cluster):
            pass
    """
    _, out = run_pytest(tmp_path, {"test_it.py": source})
    assert "9 failed, 3 passed" in out, out
    found = failures(out)
    for name in ("test_fixture", "test_body", "test_finally", "test_virtual_body"):
        assert "fault: node-0 ↔ node-1 is cut" in found[name], name
    assert "when AssertionError ended cut()" in found["test_fixture"]
    assert "podwire: dropped packets" in found["test_fixture"]
    assert found["test_fixture"].count("fault: node-0") == 1
    for name in ("test_global", "test_requested_late"):
        assert "fault: node-0 ↔ node-1 is cut" in found[name], name
    assert "fault timeline (cluster " in found["test_global"]
    assert "(cluster " not in found["test_requested_late"]
    assert re.search(r"(?s)expected: (It omits [\w-]+)!.*\1\.", found["test_over_the_limit"])
    assert "is cut" not in found["test_unrelated"]
    assert {*re.findall(r"(\w+) has left the fault", out)} == {"test_leaves_a_fault"}
    assert "do not apply to the cluster of the fixture 'cluster'" in out

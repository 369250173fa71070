"""The httpd image's access control compared with an installed Apache, on generated rules."""

from __future__ import annotations

import random
from pathlib import Path
from typing import TYPE_CHECKING, Final

import pytest

from tests.interop.programs.test_httpd import APACHE, BUILT_IN, HOST, MTIME, ask, modules, real
from tests.support.programs.image_pods import in_virtual_time

if TYPE_CHECKING:
    from tests.support.programs.image_pods import ImagePods

pytestmark = pytest.mark.skipif(
    APACHE is None, reason="no Apache: install apache2-bin or set PODWIRE_TEST_BGP"
)

PORT: Final = 18086
LOADED: Final = "mpm_event authz_core authz_host access_compat dir unixd proxy proxy_http"
SITES: Final = 60
# The real server's client is on loopback, and the emulated one's in 10.2.0.0/16.
ADDRESSES: Final = (
    *("127.0.0.0/8 10.2.0.0/16", "127 10.2", "127.0.0.0/255.0.0.0 10.0.0.0/255.0.0.0"),
    *("12 1", "192.0.2.1", "10.20 fd00::/8"),
)


def requirement(rng: random.Random, depth: int, *, may_negate: bool = False) -> str:
    negation = "not " if may_negate and rng.random() < 0.5 else ""
    if depth and rng.random() < 0.4:
        name = "RequireNone" if negation else rng.choice(("RequireAll", "RequireAny"))
        others = (
            requirement(rng, depth - 1, may_negate=name == "RequireAll")
            for _ in range(rng.randrange(3))
        )
        return f"<{name}>\n{requirement(rng, depth - 1)}{''.join(others)}</{name}>\n"
    conditions = ("all granted", "all denied", "method GET", f"ip {rng.choice(ADDRESSES)}")
    return f"Require {negation}{rng.choices(conditions, (2, 1, 1, 3))[0]}\n"


def rules(rng: random.Random) -> str:
    lines = [requirement(rng, 2) for _ in range(rng.randrange(3))]
    if rng.random() < 0.3:
        lines.append(f"Order {rng.choice(('allow,deny', 'Deny,Allow'))}\n")
        for name in rng.sample(("Allow", "Deny"), rng.randrange(3)):
            lines.append(f"{name} from {rng.choice(('all', *ADDRESSES))}\n")
    if lines and rng.random() < 0.3:
        name = rng.choice(("Limit", "LimitExcept"))
        lines[-1] = f"<{name} POST>\n{lines[-1]}</{name}>\n"
    return "".join(lines)


def site(rng: random.Random, root: Path, name: str) -> str:
    """Return sections that apply to /NAME/sub/index.html, and to the proxied /proxied-NAME."""
    nested = f"<Files index.html>\n{rules(rng)}</Files>\n" * rng.randrange(2)
    sections = (
        f"<Directory {root}/{name}>\n{rules(rng)}{nested}</Directory>\n",
        f"<Directory {root}/{name}/{rng.choice(('sub', 's*'))}>\n{rules(rng)}</Directory>\n",
        f"<Location /{name}/sub>\n{rules(rng)}</Location>\n",
        f"<Location /proxied-{name}>\n{rules(rng)}</Location>\n",
    )
    return "".join(rng.sample(sections, 2))


def test_both_deny_the_same_requests(tmp_path: Path) -> None:
    rng, names = random.Random(1), [f"site-{number}" for number in range(SITES)]
    files = [tmp_path / name / "sub/index.html" for name in names]
    for file in files:
        file.parent.mkdir(parents=True)
        file.write_bytes(b"page")
    sites = {name: site(rng, tmp_path, name) for name in names}
    config = f"ServerRoot {tmp_path}\nServerName x\nPidFile pid\n"
    config += f"DocumentRoot {tmp_path}\n"
    config += "".join(f"ProxyPass /proxied-{name} http://SELF:{PORT}/missing\n" for name in names)
    config += "".join(sites.values())
    requests = [
        (name, f"{method} {path} HTTP/1.0\r\nContent-Length: 0\r\n\r\n")
        for name in names
        for method in ("GET", "POST")
        for path in (f"/{name}/sub/index.html", f"/proxied-{name}")
    ]
    assert APACHE is not None
    folder = str(Path(APACHE.path).parents[1] / "lib/apache2/modules")
    on_host = f"Listen {HOST}:{PORT}\nErrorLog /dev/null\n{config.replace('SELF', HOST)}"
    with real(tmp_path, modules(folder, LOADED, BUILT_IN) + on_host) as process:
        expected = [ask(request, PORT).split()[1] == b"403" for _, request in requests]
    assert process.stdout is not None
    process.stdout.close()
    assert 0.2 < sum(expected) / len(expected) < 0.8

    async def scenario(pods: ImagePods) -> None:
        own = f"{modules('modules', LOADED)}Listen {PORT}\nErrorLog /proc/self/fd/2\n"
        own += config.replace("SELF", "127.0.0.1")
        pods.mounted = {str(file): (b"page", MTIME) for file in files}
        pods.mounted["/usr/local/apache2/conf/httpd.conf"] = (own.encode(), MTIME)
        pod = pods.run("httpd")
        await pods.until(lambda: pod.log)
        assert "resuming" in pod.log
        for (name, request), is_denied in zip(requests, expected, strict=True):
            reader, writer = await pods.client.open_connection(pod.ip, PORT)
            writer.write(request.encode())
            status = (await reader.read()).split()[1]
            writer.close()
            assert (status == b"403") == is_denied, f"{request}{sites[name]}"

    in_virtual_time(scenario)

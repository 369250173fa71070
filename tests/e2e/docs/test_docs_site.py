"""``make docs``: the project's MkDocs configuration and hooks, on a small repository."""

from __future__ import annotations

import logging
import re
import subprocess
from typing import TYPE_CHECKING

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer
from mkdocs.commands.build import build
from mkdocs.config import load_config
from mkdocs.exceptions import Abort

from docs.tools import ROOT
from docs.tools.lessons_link import MARKER
from docs.tools.self_contained import remote_loads
from tests.support.browser import CHROMIUM, browser

if TYPE_CHECKING:
    from pathlib import Path

pytestmark = [pytest.mark.e2e, pytest.mark.slow]

LESSONS_LINK = r'<a class="md-button[^>]* href="([^"]+)"'
INDEX = """\
# Home

[Design](../DESIGN.md#a--b), [example](../examples/one/), [`all`](../examples), [page](page.md).

`[not a link](missing.md)`

| Command |
|---|
| `ls \\| wc` |

```text
[not a link either](../missing.md)
```
"""
LONG_LINE = "word " * 60
BLOCKS = f"""\
```sh
echo {LONG_LINE}
```

```text
{LONG_LINE}
```

```console
$ echo
{LONG_LINE}
```

```text
a ──► {LONG_LINE}
```

Save this as `words.txt`:

```text
{LONG_LINE}
```
"""
FILES = {
    "docs/index.md": INDEX,
    "docs/page.md": "# Page\n\n## Cluster.partition\n\nSplits the network.\n",
    "docs/site.css": (ROOT / "docs/site.css").read_text(),
    "DESIGN.md": "# Design\n\n## A & B\n\n[Back](docs/page.md#clusterpartition)\n",
    "examples/one/README.md": "# One\n\n[Source](main.py#L1)\n",
    "examples/one/main.py": 'print("<b>```</b>")\n',
}


def build_site(root: Path, changes: dict[str, str]) -> Path:
    for name, text in (FILES | changes).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    config = load_config(
        str(ROOT / "mkdocs.yml"),
        docs_dir=str(root / "docs"),
        site_dir=str(root / "site"),
        nav=["index.md", "page.md"],
    )
    build(config)
    return root / "site"


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return build_site(tmp_path_factory.mktemp("repository"), {})


def test_links_out_of_docs_lead_to_pages_of_the_site(site: Path) -> None:
    links = {
        "index.html": ("repository/DESIGN.html#a--b", "repository/examples/one/index.html"),
        "repository/DESIGN.html": ("../page.html#clusterpartition",),
        "repository/examples.html": ("examples/one/index.html",),
        "repository/examples/one/index.html": ("main.py.html",),
    }
    for page, targets in links.items():
        for target in targets:
            assert f'href="{target}"' in (site / page).read_text()
    assert "&lt;b&gt;```&lt;/b&gt;" in (site / "repository/examples/one/main.py.html").read_text()
    assert "(../missing.md)" in (site / "index.html").read_text()


def test_the_published_site_links_to_the_directory_of_the_export(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    argv = ["make", "--dry-run", "--no-print-directory", "--assume-old=setup", "site"]
    made = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=True)
    mkdocs, export = made.stdout.splitlines()
    monkeypatch.setenv(*mkdocs.split()[0].split("="))
    exported = ROOT / export.partition("podwire learn export ")[2]
    page = exported.relative_to(load_config(str(ROOT / "mkdocs.yml")).site_dir) / "index.html"

    changes = {
        "docs/index.md": f"# Home\n\n[Design](../DESIGN.md)\n\n{MARKER}\n",
        "DESIGN.md": f"# Design\n\n{MARKER}\n\nWrite `{MARKER}`.\n",
    }
    site = build_site(tmp_path, changes)
    for linking in (site / "index.html", site / "repository/DESIGN.html"):
        (link,) = re.findall(LESSONS_LINK, linking.read_text())
        assert (linking.parent / link).resolve() == site / page
    for name in ("index.md", "lessons.md"):
        assert MARKER in (ROOT / "docs" / name).read_text().splitlines()


def test_a_site_without_the_export_has_no_link_to_it(tmp_path: Path) -> None:
    site = build_site(tmp_path, {"docs/index.md": f"# Home\n\n{MARKER}\n"})
    assert re.findall(LESSONS_LINK, (site / "index.html").read_text()) == []


def test_the_page_for_unknown_paths_stays_below_the_url_of_the_site(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("SITE_URL", "https://example.com/course")
    text = (build_site(tmp_path, {}) / "404.html").read_text()
    assert set(re.findall(r'(?:href|src)="(/[^/"]*)', text)) == {"/course"}


def test_an_escaped_pipe_in_a_table_has_no_backslash(site: Path) -> None:
    assert "<code>ls | wc</code>" in (site / "index.html").read_text()


def test_broken_links_and_anchors_fail_the_build(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    broken = ["gone.md", "page.md#gone", "../DESIGN.md#lost", "../examples/gone.py", "../gone/"]
    changes = {
        "docs/index.md": " ".join(f"[link]({each})" for each in broken),
        "docs/orphan.md": "# Not in the navigation\n",
    }
    with pytest.raises(Abort, match="strict mode"):
        build_site(tmp_path, changes)
    warnings = [each.getMessage() for each in caplog.records if each.levelno == logging.WARNING]
    for word in ("'gone.md'", "#gone", "#lost", "gone.py", "repository/gone.md", "orphan.md"):
        assert any(word in warning for warning in warnings), word


def test_an_image_from_another_host_fails_the_build(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(Abort):
        build_site(tmp_path, {"docs/index.md": "![badge](https://example.com/badge.svg)"})
    assert "index.html loads https://example.com/badge.svg" in caplog.text


@pytest.mark.parametrize(
    ("name", "text", "loads"),
    [
        ("a.html", '<script src="//example.com/a.js"></script>', True),
        ("a.html", '<script>fetch("https://example.com/a")</script>', True),
        ("a.html", '<link rel="stylesheet" href="https://example.com/a.css">', True),
        ("a.html", '<img srcset="a.png 1x, https://example.com/b.png 2x">', True),
        ("a.html", '<pre class="mermaid">graph</pre>', True),
        ("a.css", '@font-face { src: url("https://example.com/a.woff") }', True),
        ("a.svg", '<svg><style>@import "https://example.com/a.css";</style></svg>', True),
        ("a.svg", '<svg xmlns="http://www.w3.org/2000/svg"><use href="#a"/></svg>', False),
        ("a.html", '<a href="https://example.com/">https://example.com/</a>', False),
    ],
)
def test_what_counts_as_loading(tmp_path: Path, name: str, text: str, loads: bool) -> None:
    (tmp_path / name).write_text(text)
    assert bool(list(remote_loads(tmp_path))) == loads


@pytest.mark.skipif(not CHROMIUM, reason="Chromium is not installed")
async def test_search_works_without_other_hosts(site: Path, tmp_path: Path) -> None:
    app = web.Application()
    app.router.add_static("/", site)
    async with TestServer(app, host="127.0.0.1") as server, browser(tmp_path) as page:
        origin = str(server.make_url("/"))
        await page.go(f"{origin}index.html?q=partition")
        link = ".md-search-result__link[href*=clusterpartition]"
        found = await page.until(f"document.querySelector('{link}').href")
        assert found.startswith(f"{origin}page.html")
        assert [url for url in page.requests if not url.startswith((origin, "data:"))] == []


def test_a_linked_text_file_is_not_shown_as_output(tmp_path: Path) -> None:
    site = build_site(tmp_path, {"docs/index.md": "[File](../a.conf)", "a.conf": "setting\n"})
    text = (site / "repository/a.conf.html").read_text()
    assert "language-text" in text
    assert "no-copy" not in text


@pytest.mark.skipif(not CHROMIUM, reason="Chromium is not installed")
async def test_output_wraps_and_has_neither_a_box_nor_a_copy_button(tmp_path: Path) -> None:
    app = web.Application()
    app.router.add_static("/", build_site(tmp_path / "repository", {"docs/index.md": BLOCKS}))
    describe = """[...document.querySelectorAll('.highlight')].map(block => {
        const code = block.querySelector('code');
        return [
            block.querySelector('button') ? 'button' : '',
            getComputedStyle(code).backgroundColor === 'rgba(0, 0, 0, 0)' ? '' : 'box',
            code.scrollWidth > code.clientWidth ? 'scrolls' : 'wraps',
        ].join(' ').trim();
    })"""
    async with TestServer(app, host="127.0.0.1") as server, browser(tmp_path) as page:
        await page.go(str(server.make_url("/index.html")))
        await page.until("document.querySelector('.highlight:last-of-type button') !== null")
        command, output, session, diagram, file = await page.evaluate(describe)
    assert command == file == "button box scrolls"
    assert output == session == "wraps"
    assert diagram == "box scrolls"

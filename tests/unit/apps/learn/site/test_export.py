"""``podwire learn export`` with placeholders for the downloaded files."""

from __future__ import annotations

import errno
import hashlib
import itertools
import json
import shlex
from pathlib import Path

import pytest

from podwire.agents import networks
from podwire.apps.learn import catalog
from podwire.apps.learn.site import bundle, export, npm
from podwire.apps.learn.site.directory import MANIFEST, install
from podwire.cli.main import main
from podwire.emulator.base.errors import UsageError
from tests.support.guide_sections import listing
from tests.support.lessons import EXAMPLE, example_with

OLD = {"index.html": "old", "gone/deep/a.js": "a", "runtime/old.bin": "old"}
NEW = {"index.html": "new", "added/b.js": "b", "runtime/new.bin": "new"}
USERS = {"CNAME": "example.org", ".git/HEAD": "main", "runtime/notes.txt": "mine"}


def write(folder: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)
    return folder


def snapshot(folder: Path) -> dict[Path, bytes | bool]:
    return {each: each.is_file() and each.read_bytes() for each in folder.rglob("*")}


@pytest.fixture
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    package = write(tmp_path / "npm", {file: "" for _, file in export.TERMINAL_FILES.values()})
    monkeypatch.setattr(npm, "fetch", lambda _: package)
    monkeypatch.setattr(bundle, "write_runtime", lambda site, _: write(site, {"runtime/a": ""}))
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.fixture
def site(tmp_path: Path) -> Path:
    """An export of OLD, to which the user has added files."""
    install(write(tmp_path / "old", OLD), tmp_path / "site")
    return write(tmp_path / "site", USERS)


@pytest.mark.slow
def test_own_lessons_come_first(here: Path, capsys: pytest.CaptureFixture[str]) -> None:
    write(here, {"Week 1.yaml": EXAMPLE})
    assert main(["learn", "export", "my site's $HOME/www", "Week 1.yaml"]) == 0
    (serve,) = [line for line in capsys.readouterr().out.splitlines() if "http.server" in line]
    assert shlex.split(serve)[-3:] == ["--bind", "127.0.0.1", "--directory=my site's $HOME/www"]
    lessons = json.loads((here / "my site's $HOME/www/lessons.json").read_text())["lessons"]
    assert [each["name"] for each in lessons] == ["week-1", *catalog.BUILT_IN]
    assert lessons[0]["solution"] == ["podwire exec node-1 -- sysctl -w net.ipv4.ip_forward=1"]


@pytest.mark.slow
def test_the_documented_exports_replace_each_other(here: Path) -> None:
    write(here, {"forwarding.yaml": EXAMPLE})
    exported = []
    for command in listing("sh", "browser", "Publishing").splitlines():
        assert main(shlex.split(command, comments=True)[1:]) == 0
        lessons = json.loads((here / "site/lessons.json").read_text())["lessons"]
        exported.append([each["name"] for each in lessons])
    built_in = list(catalog.BUILT_IN)
    assert exported == [built_in, ["forwarding", *built_in], ["forwarding", "dns"]]


def test_only_the_chosen_lessons_are_exported_with_their_images(here: Path) -> None:
    write(here, {"own/dns.yaml": example_with(concept="![a](<my figures/b.svg>)")})
    write(here, {"own/my figures/b.svg": "<svg/>"})
    assert main(["learn", "export", "--only", "site", "overlay", "own/dns.yaml"]) == 0
    lessons = json.loads((here / "site/lessons.json").read_text())["lessons"]
    assert [each["name"] for each in lessons] == ["overlay", "dns"]
    (image,) = lessons[1]["concept"][0]["children"]
    assert (here / "site" / image["attributes"]["src"]).read_text() == "<svg/>"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("", "export needs a directory"),
        ("site --name a", "--name does not apply to export"),
        ("a.yaml", "a.yaml: not a directory"),
        ("a.yaml/new/site", "a.yaml/new/site: a.yaml is not a directory"),
        ("missing.yaml", "missing.yaml: not a directory"),
        ("more", "more: not empty, and not an earlier export"),
        ("site missing.yaml", "missing.yaml: No such file"),
        ("site overlay", "overlay: without --only, every export has the built-in lessons"),
        ("site --only", "--only needs the lessons"),
        ("site --only dns dns", "dns: the name 'dns' is already used by dns; name each lesson"),
        ("site --only overlya", "did you mean 'overlay'?"),
        ("site missing-image.yaml", "missing-image.yaml: image 'b.png': no such file"),
        ("site more/outside.yaml", "image '../a.png': outside the lesson's directory"),
        ("site a.yaml more/A.yml", "more/A.yml: the name 'a' is already used by a.yaml"),
        ("site DNS.yaml", "DNS.yaml: the name 'dns' is already used by a built-in lesson"),
        ("site playground.yaml", "is already used by the playground"),
        ("site +.yaml", "+.yaml: a lesson is named after its file"),
        ("site a.yaml bad.yaml", "bad.yaml: title: missing or empty"),
        ("site tls.yaml", "tls.yaml: fault[0]"),
    ],
)
def test_bad_input_writes_nothing(
    here: Path, capsys: pytest.CaptureFixture[str], arguments: str, message: str
) -> None:
    valid = ("a.yaml", "more/A.yml", "DNS.yaml", "playground.yaml", "+.yaml")
    write(here, dict.fromkeys(valid, EXAMPLE))
    tls = example_with(fault=[{"node": "node-0", "run": "curl https://web"}])
    write(here, {"bad.yaml": example_with(title=None), "tls.yaml": tls})
    write(here, {"missing-image.yaml": example_with(concept="![](b.png)"), "a.png": ""})
    write(here, {"more/outside.yaml": example_with(concept="![](../a.png)")})
    before = snapshot(here)
    assert main(["learn", "export", *arguments.split()]) == 2
    assert message in capsys.readouterr().err
    assert snapshot(here) == before


@pytest.mark.parametrize(
    ("typed", "meant"), [("exprot site", "export"), ("hnit", "hint"), ("gosip", "gossip")]
)
def test_a_misspelled_word_gets_a_suggestion(
    here: Path, capsys: pytest.CaptureFixture[str], typed: str, meant: str
) -> None:
    before = snapshot(here)
    assert main(["learn", *typed.split()]) == 2
    assert capsys.readouterr().err.endswith(f"did you mean {meant!r}?\n")
    assert snapshot(here) == before


def test_a_network_of_another_package_is_rejected(
    here: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(networks, "NAMES", ("calico",))
    write(here, {"a.yaml": EXAMPLE})
    assert main(["learn", "export", "site", "a.yaml"]) == 2
    assert "a.yaml: cluster.network: flannel comes from another" in capsys.readouterr().err


def test_a_repeated_export_replaces_only_its_own_files(tmp_path: Path, site: Path) -> None:
    install(write(tmp_path / "new", NEW), site)
    files = {str(path.relative_to(site)): data for path, data in snapshot(site).items() if data}
    assert json.loads(files.pop(MANIFEST)).keys() == NEW.keys()
    assert files == {name: text.encode() for name, text in (NEW | USERS).items()}
    assert not (site / "gone").exists()


@pytest.mark.parametrize("name", ["index.html", "gone/deep/a.js", "added/b.js", "added"])
def test_an_edited_or_added_file_is_never_lost(tmp_path: Path, site: Path, name: str) -> None:
    before = snapshot(write(site, {name: "mine"}))
    with pytest.raises(UsageError, match=f"site/{name}: added or changed"):
        install(write(tmp_path / "new", NEW), site)
    assert snapshot(site) == before


def test_links_are_not_followed(tmp_path: Path, site: Path) -> None:
    (site / "added").symlink_to(tmp_path / "old")
    with pytest.raises(UsageError, match="site/added: added or changed"):
        install(write(tmp_path / "new", NEW), site)


@pytest.mark.parametrize("text", ["{", "[]", '{"../old/index.html": ""}', '{"/a": ""}'])
def test_a_damaged_manifest_is_rejected(tmp_path: Path, site: Path, text: str) -> None:
    with pytest.raises(UsageError, match=f"{MANIFEST}: damaged"):
        install(write(tmp_path / "new", NEW), write(site, {MANIFEST: text}))


@pytest.mark.parametrize("target", ["site", "not/yet"])
@pytest.mark.parametrize("error", [OSError(errno.ENOSPC, "full"), KeyboardInterrupt()])
def test_a_failure_at_any_step_changes_nothing(
    tmp_path: Path, site: Path, monkeypatch: pytest.MonkeyPatch, target: str, error: BaseException
) -> None:
    rename = Path.rename
    remaining = 0

    def failing(path: Path, to: Path) -> Path:
        nonlocal remaining
        remaining -= 1
        if remaining == 0:
            raise error
        return rename(path, to)

    monkeypatch.setattr(Path, "rename", failing)
    source = write(tmp_path / "new", NEW)
    before = snapshot(tmp_path)
    for step in itertools.count(1):
        remaining = step
        try:
            install(source, site.parent / target)
        except type(error):
            (source / MANIFEST).unlink()
            assert snapshot(tmp_path) == before
        else:
            break
    assert step > len(NEW)


@pytest.mark.parametrize("git", [".git/HEAD", ".git"])
def test_a_directory_may_have_only_git(tmp_path: Path, git: str) -> None:
    site = write(tmp_path / "site", {git: "mine"})
    install(write(tmp_path / "old", OLD), site)
    install(write(tmp_path / "new", NEW), site)
    assert (site / git).read_text() == "mine"
    assert (site / "index.html").read_text() == "new"
    (site / MANIFEST).write_text(json.dumps({git: hashlib.sha256(b"mine").hexdigest()}))
    with pytest.raises(UsageError, match="damaged"):
        install(tmp_path / "old", site)

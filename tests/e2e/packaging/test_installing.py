"""An installation has one import name, and coexists with directories that have our old names."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tarfile
import zipfile
from importlib.util import cache_from_source
from pathlib import Path
from typing import TYPE_CHECKING

import pytest

from tests.support.paths import ROOT
from tests.support.without_kubectl import assert_commands_can_be_pasted

if TYPE_CHECKING:
    from collections.abc import Iterator

LINKED = ("emulator", "agents", "etcd")
SITE = next(Path(each) for each in sys.path if each.endswith("site-packages"))


def run(*command: str | Path, cwd: Path, **env: str) -> str:
    """Return a command's output, without access to the repository's directories."""
    clean = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}
    done = subprocess.run(
        command, cwd=cwd, env=clean | env, capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.fixture(scope="module")
def dist(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the wheel and the sdist of this tree."""
    directory = tmp_path_factory.mktemp("dist")
    run(sys.executable, "-m", "hatchling", "build", "-d", directory, cwd=ROOT)
    return directory


@pytest.fixture(scope="module")
def unzipped(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The sources as pip unpacks them from a zip archive: each link is a file with its target."""
    directory = tmp_path_factory.mktemp("unzipped")
    ignore = shutil.ignore_patterns("__pycache__")
    shutil.copytree(ROOT / "podwire", directory / "podwire", symlinks=True, ignore=ignore)
    for name in LINKED:
        shutil.copytree(ROOT / name, directory / name, ignore=ignore)
        (directory / "podwire" / name).unlink()
        (directory / "podwire" / name).write_text(f"../{name}")
    for name in ("pyproject.toml", "README.md", "LICENSE", "hatch_build.py"):
        shutil.copy(ROOT / name, directory)
    return directory


@pytest.fixture(scope="module")
def python(dist: Path, tmp_path_factory: pytest.TempPathFactory) -> Path:
    """The interpreter of an environment with the wheel, and our dependencies from this one."""
    (wheel,) = dist.glob("*.whl")
    return install(wheel, tmp_path_factory.mktemp("env"))


def install(wheel: Path, directory: Path) -> Path:
    """Create an environment with a wheel, and return its interpreter."""
    run(sys.executable, "-m", "venv", "--without-pip", directory, cwd=directory)
    python = directory / "bin/python"
    pip = (sys.executable, "-m", "uv", "pip", "install", "--python", python, "--quiet")
    run(*pip, "--no-deps", "--no-index", "--no-cache", wheel, cwd=directory)
    site = run(python, "-c", "import site; print(site.getsitepackages()[0])", cwd=directory).strip()
    # Added by a file, a directory's own .pth files are not read: no editable podwire comes along.
    (Path(site) / "dependencies.pth").write_text(f"{SITE}\n")
    reuse_bytecode(Path(site))
    return python


def reuse_bytecode(site: Path) -> None:
    """Give the installed modules this tree's bytecode: compiling costs more than the tests."""
    for module in site.glob("podwire/**/*.py"):
        source = ROOT / module.relative_to(site)
        compiled = Path(cache_from_source(source))
        if compiled.exists() and module.read_bytes() == source.read_bytes():
            shutil.copystat(source, module)  # bytecode is valid for one modification time
            target = Path(cache_from_source(module))
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(compiled, target)


@pytest.fixture
def project(tmp_path: Path) -> Iterator[Path]:
    """A user's project with an unrelated ``agents`` and ``etcd``."""
    (tmp_path / "agents").mkdir()
    (tmp_path / "agents/mine.py").write_text("")
    (tmp_path / "etcd.py").write_text("")
    return tmp_path


def test_an_installation_claims_one_name(dist: Path) -> None:
    (wheel,) = dist.glob("*.whl")
    names = {name.partition("/")[0] for name in zipfile.ZipFile(wheel).namelist()}
    assert {name for name in names if not name.endswith(".dist-info")} == {"podwire"}


@pytest.mark.parametrize(
    "app",
    ["podwire/agents/apiserver/dashboard/app", "podwire/map/app", "podwire/apps/learn/site/app"],
)
def test_the_wheel_includes_the_web_pages(dist: Path, app: str) -> None:
    (wheel,) = dist.glob("*.whl")
    folder = ROOT / app
    files = {f"{path.relative_to(ROOT)}" for path in folder.rglob("*.*")}
    assert len(files) > 10
    names = zipfile.ZipFile(wheel).namelist()
    assert files <= {*names}
    assert not [name for name in names if "xterm" in name or "pyodide." in name]


def test_the_source_archive_has_what_the_wheel_is_made_of(dist: Path, tmp_path: Path) -> None:
    (archive,) = dist.glob("*.tar.gz")
    with tarfile.open(archive) as files:
        files.extractall(tmp_path, filter="data")
    (source,) = tmp_path.iterdir()
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", tmp_path, cwd=source)
    (again,) = tmp_path.glob("*.whl")
    (wheel,) = dist.glob("*.whl")
    assert zipfile.ZipFile(again).namelist() == zipfile.ZipFile(wheel).namelist()


def test_a_zip_archive_gives_the_same_wheel(dist: Path, unzipped: Path, tmp_path: Path) -> None:
    run(sys.executable, "-m", "hatchling", "build", "-t", "wheel", "-d", tmp_path, cwd=unzipped)
    (again,) = tmp_path.glob("*.whl")
    (wheel,) = dist.glob("*.whl")
    assert zipfile.ZipFile(again).namelist() == zipfile.ZipFile(wheel).namelist()


def test_an_editable_install_of_a_zip_archive_works(unzipped: Path, tmp_path: Path) -> None:
    build = f"import hatchling.build as b; print(b.build_editable({str(tmp_path)!r}))"
    wheel = tmp_path / run(sys.executable, "-c", build, cwd=unzipped).strip()
    python = install(wheel, tmp_path)
    assert run(python.parent / "podwire", "version", cwd=tmp_path).startswith("podwire ")
    program = "import podwire.etcd.core as core; print(core.__file__)"
    assert run(python, "-c", program, cwd=tmp_path) == f"{unzipped}/etcd/core/__init__.py\n"


def test_the_compiled_wheel_finds_its_sources_in_a_zip_archive(unzipped: Path) -> None:
    program = "import hatch_build; print(*hatch_build.sources())"
    found = run(sys.executable, "-c", program, cwd=unzipped).split()
    assert "podwire/emulator/net/stack/kernel.py" in found


@pytest.mark.timeout(300)
def test_without_kubectl_the_demo_works_and_up_and_doctor_agree(python: Path, home: Path) -> None:
    env = {"PODWIRE_HOME": str(home), "PATH": str(python.parent)}
    podwire, name = python.parent / "podwire", f"k{os.getpid()}"
    out = run(podwire, "demo", "--name", name, "--network", "calico", cwd=home, **env)
    assert "The built-in kubectl sees the nodes" in out
    assert "no rule of default/knp.default.web-is-closed admits it" in out
    assert "NetworkPolicy web-is-closed isolates" in out
    assert "steps passed" in out
    assert_commands_can_be_pasted(out, name)
    up = ("up", "--name", name, "--nodes", "1", "--detach", "--fresh", "--with-parent")
    try:
        out = run(podwire, *up, cwd=home, **env)
    finally:
        run(podwire, "down", "--name", name, cwd=home, **env)
    assert f"\n  podwire kubectl --name {name} get nodes" in out
    (advice,) = (line for line in out.splitlines() if line.startswith("no kubectl is installed"))
    doctor = subprocess.run([podwire, "doctor"], env=env, capture_output=True, text=True)
    assert f"ok kubectl {advice}" in " ".join(doctor.stdout.split())


def test_a_cluster_starts_in_a_project_with_our_directories_names(
    python: Path, project: Path
) -> None:
    podwire = (python.parent / "podwire", python)
    env = {"PODWIRE_HOME": str(project / "home")}
    for command in ((podwire[0],), (podwire[1], "-m", "podwire")):
        name = ("--name", f"i{os.getpid()}")
        run(*command, "up", *name, "--nodes", "1", "--detach", cwd=project, **env)
        try:
            out = run(*command, "exec", *name, "node-0", "--", "hostname", cwd=project, **env)
            assert out == "node-0\n"
        finally:
            run(*command, "down", *name, cwd=project, **env)


@pytest.mark.timeout(600)
@pytest.mark.thorough("mypy")
@pytest.mark.parametrize("checker", ["mypy", "pyright"])
def test_type_checkers_accept_the_examples_with_the_wheel(
    checker: str, python: Path, tmp_path: Path
) -> None:
    if checker == "pyright" and not shutil.which("node"):
        pytest.skip("pyright needs Node.js")
    shutil.copytree(ROOT / "examples", tmp_path / "examples")
    # A checker that does not see our types would accept this file too.
    (tmp_path / "mistake.py").write_text('import podwire\n\npodwire.Cluster(nodes="2")\n')
    # Several examples have a conftest.py, so mypy must name modules by their paths.
    mypy = ("--check-untyped-defs", "--ignore-missing-imports", "--explicit-package-bases")
    options = {
        "mypy": ["--python-executable", python, *mypy],
        "pyright": ["--pythonpath", python],
    }
    done = subprocess.run(
        [sys.executable, "-m", checker, *options[checker], "."],
        cwd=tmp_path,
        # With this variable, pyright does not ask the package index for a newer version.
        env={"PATH": os.environ["PATH"], "PYRIGHT_PYTHON_IGNORE_WARNINGS": "1"},
        capture_output=True,
        text=True,
        check=False,
    )
    errors = [line for line in done.stdout.splitlines() if " error: " in line]
    assert len(errors) == 1, done.stdout + done.stderr
    assert "mistake.py:3:" in errors[0]

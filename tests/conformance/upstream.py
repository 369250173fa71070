"""Kubernetes' end-to-end tests as a program: sources by the package manager, built once.

Debian's source package has everything that the tests import, and its Go compiler is only unpacked:
nothing is installed. Clouds are left out, which halves what there is to compile.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Final, NamedTuple

SOURCE: Final = "kubernetes"
COMPILER: Final = ("golang-1.19-go", "golang-1.19-src")  # newer ones reject code from 2020
CLIENT: Final = "kubernetes-client"  # tests parse the output of this kubectl version
VERSION: Final = "1.20."  # of the source package that the changes below fit
GO_FILES: Final = Path(__file__).with_name("go")

# What tests/e2e/e2e_test.go imports, of the folders with tests.
TESTS: Final = ("apimachinery", "apps", "common", "network")

# Our files in the tree, and what they replace: a file, or an entire directory.
STAND_INS: Final = {
    "results.go": "test/e2e/reporters/progress.go",
    "assets.go": "test/e2e/generated/bindata.go",
    "cloud.go": "test/e2e/framework/providers/gce/",
    "cloud_client.go": "vendor/k8s.io/legacy-cloud-providers/gce/",
    "cloud_types.go": "vendor/google.golang.org/api/compute/v1/",
}
# Tests that need a cloud, and what only they import.
CLOUDS_ONLY: Final = (
    "test/e2e/gke_local_ssd.go",
    "test/e2e/gke_node_pools.go",
    "test/e2e/network/firewall.go",
    "test/e2e/network/ingress_scale.go",
    "test/e2e/network/network_tiers.go",
    "test/e2e/network/scale",
    "test/e2e/storage/utils/ebs.go",
    "vendor/k8s.io/legacy-cloud-providers",
)

PODS: Final = "test/e2e/common/pods.go"
POLICIES: Final = "test/e2e/network/network_policy.go"
DUAL_STACK: Final = "test/e2e/network/dual_stack.go"
_CREATE: Final = "\n\n\t\tservice := createService(t.ServiceName, t.Namespace, t.Labels, "
CHANGES: Final = (
    # These tests need one number of the kubelet, whose package brings 400 others.
    (PODS, '\t"k8s.io/kubernetes/pkg/kubelet"\n', ""),
    (PODS, "kubelet.MaxContainerBackOff", "(300 * time.Second)"),
    # Service accounts had Secrets until Kubernetes 1.24.
    ("test/e2e/framework/util.go", "len(t.Secrets) > 0", 't.Name != ""'),
    # These tests do not put an IPv6 address in brackets, which agnhost requires.
    (POLICIES, "/agnhost connect %s:%d ", "/agnhost connect %s "),
    (
        POLICIES,
        'exit 1", targetService.Spec.ClusterIP, targetPort,',
        'exit 1", net.JoinHostPort(targetService.Spec.ClusterIP, fmt.Sprint(targetPort)),',
    ),
    # Two families implied RequireDualStack in 1.20.  Today's API server rejects them without a
    # policy, and today's versions of these two tests set it.
    *(
        (DUAL_STACK, f", v1.{second}}}{_CREATE}nil", f", v1.{second}}}{_CREATE}&expectedPolicy")
        for second in ("IPv6Protocol", "IPv4Protocol")
    ),
)


class MissingError(Exception):
    """A build prerequisite is missing; the message names it and the remedy."""


class Programs(NamedTuple):
    """What a run needs of the cache folder."""

    ginkgo: Path  # runs tests side by side
    tests: Path
    kubectl: Path
    tree: Path  # manifests of tests are read from here


def build(cache: Path) -> Programs:
    """The programs in ``cache``, which the first call fills: some ten minutes and 3 GB."""
    tree = cache / "gopath" / "src" / "k8s.io" / "kubernetes"
    kubectl = cache / "packages" / "usr" / "bin" / "kubectl"
    programs = Programs(cache / "ginkgo", cache / "e2e.test", kubectl, tree)
    if all(path.exists() for path in programs) and not _pending_changes(tree):
        return programs
    cache.mkdir(parents=True, exist_ok=True)
    if not tree.exists() or not kubectl.exists():
        _fetch(cache, tree)
    # The cache may be older than a change.
    programs.tests.unlink(missing_ok=True)
    _apply_changes(tree)
    go = cache / "packages" / "usr" / "lib" / "go-1.19" / "bin" / "go"
    for package, program in (
        ("./vendor/github.com/onsi/ginkgo/ginkgo", programs.ginkgo),
        ("./test/e2e", programs.tests),
    ):
        print(f"building {program.name}; one processor is left to others", flush=True)
        verb = ["test", "-c"] if program is programs.tests else ["build"]
        # Without inlining a third less time; the tests mostly wait.
        flags = ["-p", "1", "-gcflags=all=-l", "-ldflags=-s -w", "-o", str(program)]
        _run(["nice", str(go), *verb, *flags, package], cwd=tree, env=_go_environment(cache))
    shutil.rmtree(cache / "compiled")
    return programs


def _go_environment(cache: Path) -> dict[str, str]:
    return {
        **{name: value for name, value in os.environ.items() if not name.startswith("GO")},
        "GO111MODULE": "off",
        "GOPATH": str(cache / "gopath"),
        "GOCACHE": str(cache / "compiled"),
        "GOROOT": str(cache / "packages" / "usr" / "lib" / "go-1.19"),
        "GOMAXPROCS": "1",
        "CGO_ENABLED": "0",
    }


def _fetch(cache: Path, tree: Path) -> None:
    """Fetch the sources and the compiler, each atomically."""
    wanted = {"apt-get": "apt", "dpkg": "dpkg", "dpkg-source": "dpkg-dev", "patch": "patch"}
    if missing := [program for program in wanted if shutil.which(program) is None]:
        raise MissingError("".join(f"\n{each}, of Debian's {wanted[each]}" for each in missing))
    config = _package_lists(cache / "apt")
    environment = {**os.environ, "APT_CONFIG": str(config)}
    downloads = cache / "downloads"
    shutil.rmtree(downloads, ignore_errors=True)
    downloads.mkdir()
    print("asking the package manager for sources", flush=True)
    _run(["apt-get", "-q", "update"], cwd=downloads, env=environment)
    for verb, packages in (
        ("download", (*COMPILER, CLIENT)),
        ("source", ("--download-only", SOURCE)),
    ):
        try:
            _run(["apt-get", "-q", verb, *packages], cwd=downloads, env=environment)
        except MissingError as error:
            raise MissingError(f"{error}\n(Debian 12 has all these packages)") from None
    sources = [
        file for file in downloads.glob("*.dsc") if file.name.startswith(f"{SOURCE}_{VERSION}")
    ]
    if not sources:
        raise MissingError(f"the package {SOURCE} is not {VERSION}x, as in Debian 12")
    for package in downloads.glob("*.deb"):
        _run(["dpkg", "-x", str(package), str(cache / "packages")], cwd=downloads)
    _run(["dpkg-source", "-x", str(sources[0]), "tree"], cwd=downloads)
    without_clouds(downloads / "tree")
    tree.parent.mkdir(parents=True, exist_ok=True)
    shutil.rmtree(tree, ignore_errors=True)
    (downloads / "tree").rename(tree)
    shutil.rmtree(downloads)


def _package_lists(folder: Path) -> Path:
    """A configuration of apt with the machine's own package sources, and their sources as well."""
    parts = folder / "sources"
    for needed in (parts, folder / "lists" / "partial", folder / "cache" / "archives" / "partial"):
        needed.mkdir(parents=True, exist_ok=True)
    system = Path("/etc/apt")
    for file in (system / "sources.list", *(system / "sources.list.d").glob("*")):
        if file.suffix in (".list", ".sources") and file.is_file():
            (parts / file.name).write_text(with_sources(file.read_text()))
    config = folder / "apt.conf"
    config.write_text(
        f'Dir::Etc::sourcelist "/dev/null";\nDir::Etc::sourceparts "{parts}";\n'
        f'Dir::State::lists "{folder / "lists"}";\nDir::Cache "{folder / "cache"}";\n'
        'APT::Sandbox::User "root";\n'  # apt's own user may not read the folder
    )
    return config


def with_sources(text: str) -> str:
    """A list of package sources, in either format of apt, that names source packages too."""
    text = re.sub(r"^Types:.*$", "Types: deb deb-src", text, flags=re.MULTILINE)
    lines = text.splitlines()
    lines += [f"deb-src{line[3:]}" for line in lines if re.match(r"deb\s", line)]
    return "\n".join(lines) + "\n"


def without_clouds(tree: Path) -> None:
    """Remove cloud-only code, and report results through ``go/results.go``."""
    for name in CLOUDS_ONLY:
        path = tree / name
        if path.is_dir() and not path.is_symlink():
            shutil.rmtree(path)
        else:
            path.unlink()
    for name, place in STAND_INS.items():
        path = tree / place
        if place.endswith("/"):
            shutil.rmtree(path, ignore_errors=True)
            path.mkdir(parents=True)
            path /= name
        shutil.copyfile(GO_FILES / name, path)
    _leave_out_imports(
        tree / "test/e2e/e2e_test.go", r"k8s.io/kubernetes/test/e2e/(\w+)(?:/\w+)?", TESTS
    )
    _leave_out_imports(
        tree / "test/e2e/e2e.go", r"k8s.io/kubernetes/test/e2e/framework/providers/(\w+)", ()
    )
    ingress = tree / "test/e2e/network/ingress.go"
    ingress.write_text(only_last(ingress.read_text(), 'SIGDescribe("Ingress API"'))
    _apply_changes(tree)


def _pending_changes(tree: Path) -> list[tuple[str, str, str]]:
    return [each for each in CHANGES if each[1] in (tree / each[0]).read_text()]


def _apply_changes(tree: Path) -> None:
    for name, old, new in _pending_changes(tree):
        file = tree / name
        file.write_text(file.read_text().replace(old, new))


def only_last(source: str, start: str) -> str:
    """A Go file from the declaration on that contains ``start``, with the imports it needs."""
    head, imports, rest = re.split(r"^(import \(\n.*?^\)\n)", source, maxsplit=1, flags=re.M | re.S)
    body = rest[rest.rindex("\nvar ", 0, rest.index(start)) :]

    def line(match: re.Match[str]) -> str:
        name = match[1] or match[2].rpartition("/")[2]
        return match[0] if re.search(rf"\b{name}\.", body) else ""

    return head + re.sub(r'^\t(?:(\w+) )?"(.+)"\n', line, imports, flags=re.M) + body


def _leave_out_imports(file: Path, path: str, kept: tuple[str, ...]) -> None:
    def line(match: re.Match[str]) -> str:
        return match[0] if match[1] in kept else ""

    file.write_text(re.sub(rf'^\t_ "{path}"\n', line, file.read_text(), flags=re.MULTILINE))


def _run(command: list[str], *, cwd: Path, env: dict[str, str] | None = None) -> None:
    done = subprocess.run(
        command, cwd=cwd, env=env, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
    )
    if done.returncode:
        last = "\n".join(done.stdout.strip().splitlines()[-5:])
        raise MissingError(f"{' '.join(command[:4])} … failed:\n{last}")

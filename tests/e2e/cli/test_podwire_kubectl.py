"""podwire kubectl: the user's kubectl or the built-in one, against the named cluster."""

from __future__ import annotations

import contextlib
import functools
import http.client
import http.server
import os
import pty
import select
import shutil
import signal
import subprocess
import sys
import termios
import threading
from typing import TYPE_CHECKING, Any

import pytest

from tests.support.harness import COMMAND_TIMEOUT_S, Podwire, wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator
    from pathlib import Path

pytestmark = pytest.mark.e2e
both = pytest.mark.parametrize("which", ["--", "--builtin"], ids=["installed", "built-in"])
KUBECTL = (sys.executable, "-m", "podwire", "kubectl")
MANIFEST = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: %s}\n"


@pytest.fixture(scope="module")
def cluster(home: Path) -> Iterator[Podwire]:
    """One node with the pod ``web``; the user's KUBECONFIG is not the cluster's."""
    podwire = Podwire(home, f"pk{os.getpid()}")
    podwire.env["KUBECONFIG"] = str(home / "broken")
    (home / "broken").write_text("[")  # kubectl exits before it connects to anything
    podwire.podwire("up", "--nodes", "1", "--detach", "--with-parent", "--fresh")
    try:
        kubectl(podwire, "--builtin", "run", "web", "--image=nginx")
        kubectl(podwire, "--builtin", "wait", "--for=condition=Ready", "pod/web", "--timeout=50s")
        yield podwire
    finally:
        podwire.podwire("down")


def kubectl(cluster: Podwire, *argv: str, **options: Any) -> Any:
    if argv[0] == "--builtin":
        return cluster.podwire("kubectl", *argv, **options)
    # It executes another program, whose exit code the warm process could not report.
    return cluster.run([*KUBECTL, "--name", cluster.name, *argv], **options)


@contextlib.contextmanager
def started(cluster: Podwire, *argv: str, **options: Any) -> Iterator[subprocess.Popen[str]]:
    command = [*KUBECTL, "--name", cluster.name, *argv]
    with subprocess.Popen(command, env=cluster.env, text=True, **options) as process:
        try:
            yield process
        finally:
            process.kill()


@pytest.fixture
def on_path(cluster: Podwire, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Where a file becomes the first kubectl on PATH."""
    monkeypatch.setitem(cluster.env, "PATH", f"{tmp_path}:{cluster.env['PATH']}")
    return tmp_path / "kubectl"


def write_script(path: Path, text: str) -> None:
    path.write_text(f"#!/bin/sh\n{text}\n")
    path.chmod(0o755)


def test_arguments_environment_and_exit_code_pass_through(cluster: Podwire, on_path: Path) -> None:
    write_script(on_path, 'printf "%s|" "$KUBECONFIG" "$@"; exit 7')
    words = ["-n", "x", "expose", "--name", "other", "--help", "", "a b", "--", "--builtin", "--"]
    done = kubectl(cluster, *words, check=False)
    assert done.code == 7
    assert done.out.split("|") == [str(cluster.home / cluster.name / "kubeconfig"), *words, ""]


def test_nothing_is_run_without_a_running_cluster(cluster: Podwire, on_path: Path) -> None:
    write_script(on_path, "echo ran")
    done = cluster.run([*KUBECTL, "get", "pods", "--name", cluster.name], check=False)
    assert (done.code, done.out) == (2, "")
    assert "no cluster 'podwire' is running" in done.err
    assert "'podwire kubectl --name NAME ...'" in done.err


@pytest.mark.parametrize("kind", ["link", "wrapper", "indirect wrapper"])
def test_a_kubectl_that_is_podwire_is_skipped(kind: str, cluster: Podwire, on_path: Path) -> None:
    podwire = shutil.which("podwire", path=cluster.env["PATH"])
    assert podwire is not None
    if kind == "link":
        on_path.symlink_to(podwire)
    elif kind == "wrapper":
        write_script(on_path, f'exec {podwire} kubectl "$@"')
    else:
        write_script(on_path, f'program={podwire}\nexec "$program" kubectl "$@"')
    assert kubectl(cluster, "get", "nodes", "-o", "name").out == "node/node-0\n"


def test_a_wrapper_cannot_select_another_cluster(cluster: Podwire, on_path: Path) -> None:
    write_script(on_path, 'program=podwire\nexec "$program" kubectl --name other "$@"')
    done = kubectl(cluster, "get", "nodes", check=False)
    assert done.code == 2
    assert f"selects cluster 'other' instead of '{cluster.name}'" in done.err


@both
def test_standard_input_and_the_exit_code_of_exec(which: str, cluster: Podwire) -> None:
    command = ("exec", "-i", "web", "--", "sh", "-c", "cat; exit 3")
    done = kubectl(cluster, which, *command, stdin="hello\n", check=False)
    assert (done.code, done.out) == (3, "hello\n")


@both
def test_exec_accepts_a_long_script(which: str, cluster: Podwire) -> None:
    line = "test -d /tmp && echo 'one more step is done'\n"
    command = ("exec", "web", "--", "sh", "-c")
    assert kubectl(cluster, which, *command, line * 1000).out == "one more step is done\n" * 1000


@both
def test_exec_names_the_limit_of_a_command(which: str, cluster: Podwire) -> None:
    words = ["%" * 90_000] * 4  # percent-encoding triples the length
    command = [*KUBECTL, "--name", cluster.name, which, "exec", "web", "--", "echo", *words]
    done = subprocess.run(
        command, env=cluster.env, capture_output=True, text=True, timeout=COMMAND_TIMEOUT_S
    )
    assert done.returncode == 1
    assert "the limit is 1048576; pass a long script on standard input" in done.stderr


def test_the_built_in_one_reads_local_files_and_urls(
    cluster: Podwire, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name in ("local", "served"):
        (tmp_path / f"{name}.yaml").write_text(MANIFEST % name)
    monkeypatch.chdir(tmp_path)
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=str(tmp_path))
    with http.server.HTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.handle_request, daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}/served.yaml"
        files = ("-f", "local.yaml", "-f", url, "-f", "-")
        out = kubectl(cluster, "--builtin", "apply", *files, stdin=MANIFEST % "piped").out
    assert out == "".join(f"configmap/{name} created\n" for name in ("local", "served", "piped"))


def test_the_built_in_one_reads_a_stream_of_typed_lists_in_utf16(
    cluster: Podwire, tmp_path: Path
) -> None:
    item = '{"metadata": {"name": "lost", "name": "%s"}}'
    typed = '{"apiVersion": "v1", "kind": "ConfigMapList", "items": [' + item + "]}\r\n"
    (tmp_path / "maps.json").write_text(typed % "one" + typed % "two", "utf-16")
    done = kubectl(cluster, "--builtin", "apply", "-f", str(tmp_path))
    assert done.out == "configmap/one created\nconfigmap/two created\n"
    assert done.err.count('the key "name" has two different values') == 2


def test_the_built_in_one_reports_what_it_lacks(cluster: Podwire) -> None:
    done = kubectl(cluster, "--builtin", "top", "nodes", check=False)
    assert done.code == 1
    assert "This is Podwire's built-in kubectl" in done.err


def test_the_built_in_one_passes_the_terminal_on_and_restores_it(cluster: Podwire) -> None:
    ours, theirs = pty.openpty()
    before, screen = termios.tcgetattr(theirs), bytearray()

    def shows(text: bytes) -> bool:
        if select.select([ours], [], [], 0)[0]:
            screen.extend(os.read(ours, 4096))
        return text in screen

    try:
        command = ("--builtin", "exec", "-it", "web", "--", "sh")
        with started(cluster, *command, stdin=theirs, stdout=theirs) as process:
            wait_for("raw mode", lambda: termios.tcgetattr(theirs) != before, COMMAND_TIMEOUT_S)
            os.write(ours, b"echo $((6 * 7))\r")
            wait_for("the output", lambda: shows(b"42\r\n"), COMMAND_TIMEOUT_S)
            process.terminate()
            assert process.wait(COMMAND_TIMEOUT_S) == -signal.SIGTERM
        assert termios.tcgetattr(theirs) == before
    finally:
        os.close(ours)
        os.close(theirs)


def status_of(port: int, path: str, host: str) -> int:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=COMMAND_TIMEOUT_S)
    with contextlib.closing(connection):
        connection.request("GET", path, headers={"Host": host})
        return connection.getresponse().status


def test_the_built_in_one_forwards_a_port_of_the_host_until_ctrl_c(cluster: Podwire) -> None:
    command = ("--builtin", "port-forward", "web", ":80")
    with started(cluster, *command, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        port = int(process.stdout.readline().split()[2].rpartition(":")[2])
        assert status_of(port, "/", "localhost") == 200
        process.send_signal(signal.SIGINT)
        assert process.wait(COMMAND_TIMEOUT_S) == 130


def test_the_built_in_proxy_serves_only_local_host_names(cluster: Podwire) -> None:
    with started(cluster, "--builtin", "proxy", "--port=0", stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        port = int(process.stdout.readline().rpartition(":")[2])
        assert status_of(port, "/api/v1/nodes", f"localhost:{port}") == 200
        assert status_of(port, "/api/v1/nodes", "localhost.example") == 403


@pytest.mark.parametrize("more", ["", "-o name", "other -o json"])
def test_ignore_not_found_prints_nothing(cluster: Podwire, more: str) -> None:
    done = kubectl(cluster, *f"--builtin get deploy nosuch {more} --ignore-not-found".split())
    assert (done.out, done.err) == ("", "")


def test_the_built_in_one_reads_the_flags_of_writes(cluster: Podwire) -> None:
    def run(line: str, more: str = "") -> Any:
        manifest = MANIFEST % "flags, finalizers: [a.test/b]" + more
        return kubectl(cluster, "--builtin", *line.split(), stdin=manifest, check=False)

    assert 'unknown field "typo"' in run("create -f - --validate", "typo: 1").err
    created = run("create -f - --save-config --record -o yaml")
    assert "last-applied-configuration" in created.out
    assert "Warning: --record has no effect" in created.err
    assert run("replace -f - --dry-run -o jsonpath={.data.a}", "data: {a: b}").out == "b"
    assert "--dry-run can not be used" in run("replace -f - --dry-run --force").err
    assert "can't be used with attached" in run("run x --image=busybox -i --dry-run").err
    assert "is not emulated" in run("delete -f - -l a=b").err
    assert "name cannot be provided" in run("delete cm flags -l a=b").err
    columns = "custom-columns=A:.data.a,B:.metadata.deletionTimestamp"
    assert run(f"get cm flags --no-headers -o {columns}").out.split() == ["<none>", "<none>"]
    timed_out = run("delete cm flags --timeout=100ms")
    assert timed_out.code == 1
    assert "timed out waiting for the condition on configmaps/flags" in timed_out.err


def test_the_built_in_one_prints_and_follows_the_logs_of_selected_pods(cluster: Podwire) -> None:
    run = functools.partial(kubectl, cluster, "--builtin")
    for name in ("a", "b"):
        script = f"seq 11; echo {name}; sleep 1d"
        run("run", f"log-{name}", "--image=busybox", "-l", "app=log", "--", "sh", "-c", script)
    run("wait", "--for=condition=Ready", "pod", "-l", "app=log", "--timeout=50s")
    follow = ("--builtin", "logs", "-l", "app=log", "--follow")
    with started(cluster, *follow, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        unseen = {"a\n", "b\n"}
        while unseen and (line := process.stdout.readline()):
            unseen.discard(line)
    assert not unseen
    assert len(run("logs", "-l", "app=log").out.split()) == 2 * 10
    assert len(run("logs", "-l", "app=log", "--tail=-1").out.split()) == 2 * 12


def test_the_built_in_one_removes_an_attached_pod_and_its_service(cluster: Podwire) -> None:
    line = "run once --image=busybox --restart=Never -iq --rm --expose --port=80 echo hello"
    assert kubectl(cluster, "--builtin", *line.split(), stdin="").out == "hello\n"
    assert kubectl(cluster, "--builtin", "get", "svc/once", "--ignore-not-found").out == ""


def test_the_curl_image_runs_a_command_or_curl(cluster: Podwire) -> None:
    run = functools.partial(kubectl, cluster, "--builtin")
    run("run", "cl", "--image=curlimages/curl", "--", "sh", "-c", "echo started; sleep 1d")
    run("wait", "--for=condition=Ready", "pod/cl", "--timeout=50s")
    assert run("logs", "cl").out == "started\n"
    entrypoint = ("exec", "cl", "--", "/entrypoint.sh")
    assert run(*entrypoint, "/bin/echo", "a").out == "a\n"
    assert run(*entrypoint, "-V").out.startswith("curl ")
    # The last part of this URL is the name of a command.
    assert "curl: (7)" in run(*entrypoint, "localhost/hostname", check=False).err

"""Real shells in real tmux, with start-up files that select another cluster."""

from __future__ import annotations

import http.server
import json
import os
import shlex
import shutil
import subprocess
import tempfile
import threading
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

import pytest

from podwire.cli import user_shell
from podwire.cli.lifecycle import demo_panes
from podwire.cluster.client.kubectl_lookup import find_kubectl
from tests.support.harness import wait_for

if TYPE_CHECKING:
    from collections.abc import Iterator

pytestmark = pytest.mark.e2e

SHELLS: Final = ("bash", "zsh", "fish", "sh")
EXPORTED: Final = ("PODWIRE_CLUSTER", "PODWIRE_HOME", "KUBERNETES_MASTER", "HELM_KUBEAPISERVER")


class Server(http.server.HTTPServer):
    """An API server that records the requested paths, and its kubeconfig."""

    def __init__(self, kubeconfig: Path) -> None:
        super().__init__(("127.0.0.1", 0), Handler)
        self.paths: list[str] = []
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.kubeconfig = str(kubeconfig)
        document = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "a",
            "clusters": [{"name": "a", "cluster": {"server": self.url}}],
            "contexts": [{"name": "a", "context": {"cluster": "a"}}],
        }
        kubeconfig.write_text(json.dumps(document))
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()


class Handler(http.server.BaseHTTPRequestHandler):
    server: Server

    def do_GET(self) -> None:
        self.server.paths.append(self.path)
        self.send_response(200)
        self.end_headers()


class Session:
    """The demo's shells without its components, for a user with a cluster at ``work``."""

    def __init__(self, scratch: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.scratch, self.home = scratch, scratch / "home"
        (self.home / ".config/fish").mkdir(parents=True)
        # Without this directory, fish starts to parse all manual pages.
        (self.home / ".local/share/fish/generated_completions").mkdir(parents=True)
        self.demo = Server(scratch / "demo \\'$x.json")
        self.work = Server(self.home / "work.json")
        self._monkeypatch = monkeypatch
        self._requests = 0
        for name in [name for name in os.environ if name.startswith(("XDG_", "ZDOTDIR"))]:
            monkeypatch.delenv(name)
        monkeypatch.setenv("HOME", str(self.home))
        monkeypatch.setenv("PODWIRE_HOME", str(scratch / "clusters"))
        monkeypatch.setenv("ENV", "$HOME/.shrc")
        monkeypatch.setenv("KUBECONFIG", self.work.kubeconfig)
        monkeypatch.setenv("HELM_KUBECONTEXT", "work")
        monkeypatch.setenv("skip_global_compinit", "1")
        self.tmux = demo_panes.Tmux(scratch, "demo")
        self.export = 'export KUBECONFIG="$HOME/work.json"'
        exports = self.export + "".join(f" {name}={self.work.url}" for name in EXPORTED)
        alias = f"alias k={shlex.quote(find_kubectl() or '')}"
        for name in (".bashrc", ".zshrc", ".shrc", ".profile"):
            self.add(name, f"{exports}; {alias}; PS1='mine> '")
        for name in (".zshenv", ".zprofile", ".zlogin"):
            self.add(name, exports)
        prompt = "function fish_prompt; echo 'mine> '; end"
        self.add(".config/fish/config.fish", f"{exports}; {alias}; {prompt}")

    def add(self, name: str, line: str) -> None:
        with (self.home / name).open("a") as file:
            file.write(f"{line}\n")

    def start(self, shell: str) -> None:
        if shutil.which(shell) is None:
            pytest.skip(f"{shell} is not installed")
        self._monkeypatch.setenv("SHELL", shutil.which(shell) or "")
        self.tmux = demo_panes.Tmux(self.scratch, "demo")
        status: Any = {
            "name": "demo",
            "directory": str(self.scratch),
            "kubeconfig": self.demo.kubeconfig,
            "etcd": {"endpoints": []},
            "controlplane": {"server": self.demo.url},
            "nodes": [],
        }
        demo_panes._open_log_window(self.tmux, "demo")
        demo_panes._add_shell(self.tmux, status, self.scratch, "hello")

    def screen(self) -> str:
        return self.tmux.run("capture-pane", "-p", "-J")

    def type(self, line: str) -> None:
        self.tmux.run("send-keys", "-l", line)
        self.tmux.run("send-keys", "Enter")

    def check(self, kubectl: str = "k") -> None:
        """Check the cluster that the current pane reaches, and its other variables."""
        self._requests += 1
        path, file = f"/request-{self._requests}", self.home / f"env-{self._requests}"
        self.type(f"env > ~/{file.name}; {kubectl} get --raw {path}")
        wait_for("the request", lambda: path in self.demo.paths + self.work.paths)
        assert self.work.paths == []
        env = dict(line.partition("=")[::2] for line in file.read_text().splitlines())
        selection = env["PODWIRE_CLUSTER"], env["PODWIRE_HOME"]
        assert selection == ("demo", str(self.scratch / "clusters"))
        assert [name for name in user_shell.OVERRIDING if env.get(name)] == []

    def check_with_prompt(self) -> None:
        wait_for("the user's prompt", lambda: "mine>" in self.screen())
        self.check()


@pytest.fixture
def session(monkeypatch: pytest.MonkeyPatch) -> Iterator[Session]:
    if shutil.which("tmux") is None:
        pytest.skip("tmux is not installed")
    if find_kubectl() is None:
        pytest.skip("kubectl is not installed")
    # The path of tmux's socket must be short.
    with tempfile.TemporaryDirectory(prefix="a $b '", ignore_cleanup_errors=True) as scratch:
        made = Session(Path(scratch), monkeypatch)
        try:
            yield made
        finally:
            made.tmux.run("kill-server", check=False)
            for server in (made.demo, made.work):
                server.shutdown()
                server.server_close()


@pytest.mark.parametrize("shell", SHELLS)
def test_every_pane_reaches_the_demo(session: Session, shell: str) -> None:
    session.start(shell)
    session.check_with_prompt()
    for command in ("split-window", "new-window"):
        session.tmux.run(command)
        session.check_with_prompt()
    session.tmux.run("new-window", shlex.join([find_kubectl() or "", "get", "--raw", "/command"]))
    wait_for("the request", lambda: "/command" in session.demo.paths + session.work.paths)
    assert session.work.paths == []


@pytest.mark.parametrize("shell", SHELLS)
def test_a_login_shell_reaches_the_cluster(session: Session, shell: str) -> None:
    session.start(shell)
    session.add(".profile", "export ENV=$HOME/.shrc")
    variables = {"KUBECONFIG": session.demo.kubeconfig, "PODWIRE_CLUSTER": "demo"}
    assert user_shell.is_shell([shell, "-l"])
    argv, env = user_shell.prepare([shell, "-l"], variables, session.scratch / "login", os.environ)
    assignments = [f"{name}={value}" for name, value in env.items() - os.environ.items()]
    session.tmux.run("new-window", "env", *assignments, *argv)
    session.check_with_prompt()


@pytest.mark.parametrize("shell", SHELLS)
def test_a_nested_shell_reaches_the_demo(session: Session, shell: str) -> None:
    session.start(shell)
    session.check_with_prompt()
    session.type(f"exec {shell}")
    session.check()


@pytest.mark.parametrize("other", ["zsh", "fish"])
def test_a_start_up_file_may_replace_its_shell(session: Session, other: str) -> None:
    if shutil.which(other) is None:
        pytest.skip(f"{other} is not installed")
    session.add(".bashrc", f"exec {other}")
    session.start("bash")
    session.check_with_prompt()


@pytest.mark.parametrize(
    ("shell", "file", "hook"),
    [
        ("bash", ".bashrc", "PROMPT_COMMAND='{};'"),
        ("bash", ".bashrc", "PROMPT_COMMAND=(: '{}')"),
        ("zsh", ".zshrc", "mine() {{ {} }}; precmd_functions=(mine)"),
        ("fish", ".config/fish/config.fish", "function mine -e fish_prompt; {}; end"),
    ],
)
def test_prompt_hooks_do_not_select_another_cluster(
    session: Session, shell: str, file: str, hook: str
) -> None:
    session.add(file, hook.format(session.export))
    session.start(shell)
    session.check_with_prompt()
    session.check()


def test_zsh_reads_the_files_in_the_user_s_zdotdir(session: Session) -> None:
    (session.home / "zsh").mkdir()
    (session.home / ".zshrc").rename(session.home / "zsh/.zshrc")
    session.add(".zshenv", "export ZDOTDIR=~/zsh")
    session.start("zsh")
    session.check_with_prompt()


def test_a_zsh_with_a_forced_zdotdir_is_replaced(
    session: Session, capsys: pytest.CaptureFixture[str]
) -> None:
    # The same effect as an assignment in /etc/zshenv.
    wrapper = session.scratch / "zsh"
    wrapper.write_text('#!/bin/sh\nZDOTDIR=$HOME exec zsh "$@"\n')
    wrapper.chmod(0o755)
    session.start(str(wrapper))
    session.check_with_prompt()
    assert "starting /bin/sh, because the system's zshenv" in capsys.readouterr().err


def test_universal_variables_of_fish_are_hidden_and_kept(session: Session) -> None:
    session.start("fish")
    session.type("set -Ux HELM_KUBETOKEN precious")
    session.check()
    stored = subprocess.check_output(["fish", "-c", "echo $HELM_KUBETOKEN"], text=True)
    assert stored == "precious\n"


@pytest.mark.parametrize("shell", ["bash", "zsh", "sh"])
def test_a_read_only_variable_leads_to_a_plain_shell(session: Session, shell: str) -> None:
    session.add(f".{shell}rc", "readonly KUBECONFIG")
    session.start(shell)
    wait_for("the notice", lambda: "starting /bin/sh instead" in session.screen())
    session.check(shlex.quote(find_kubectl() or ""))


def test_an_unknown_shell_is_replaced(capsys: pytest.CaptureFixture[str]) -> None:
    assert user_shell.default_shell({"SHELL": "/opt/bin/zsh-5.9"}) == "/opt/bin/zsh-5.9"
    assert user_shell.default_shell({"SHELL": "/opt/bin/tcsh"}) == "/bin/sh"
    assert "start-up files of /opt/bin/tcsh could select" in capsys.readouterr().err

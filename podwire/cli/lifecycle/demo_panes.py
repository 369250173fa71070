"""podwire demo --tmux: runs each component of a cluster in a tmux pane, next to a shell.

The panes (``demo_pane_layout.py``) show abridged logs (``demo_pane_filter.py``); window 1 has
complete ones.

The session has a private tmux server, which reads no configuration file and shares nothing with the
user's sessions.  Run as a program, this module waits until that server exits, and then cleans up.
Other subcommands find the session with ``demo_session.py``.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import urlsplit

from podwire.agents import networks
from podwire.cli import user_shell
from podwire.cli.components import show_option
from podwire.cli.components.launch import PANE_VARIABLE
from podwire.cli.env import client_environment
from podwire.cli.lifecycle import demo_pane_filter, demo_pane_layout
from podwire.cli.lifecycle.demo_session import DemoSession
from podwire.cluster.client.kubectl_lookup import find_kubectl
from podwire.cluster.client.status import fetch_status
from podwire.cluster.spec.cluster_file import load_spec
from podwire.cluster.spec.free_ports import with_free_ports
from podwire.cluster.spec.plan import make_plan, preferred_range
from podwire.cluster.state.directory import ClusterDirectory
from podwire.cluster.state.home import cluster_directory
from podwire.cluster.state.start_records import (
    Terminal,
    all_records,
    remove_unused_etcd_records,
)
from podwire.cluster.state.switches import ask, etcd_switch
from podwire.emulator.base.commands import CLUSTER_VARIABLE
from podwire.emulator.base.control_frames import MAX_UNIX_PATH
from podwire.emulator.base.errors import PodwireError, UsageError
from podwire.emulator.base.installation import podwire_command, python_command

if TYPE_CHECKING:
    from collections.abc import Collection

    from podwire.cluster.spec.plan import ClusterPlan
    from podwire.emulator.host.control.supervisor_messages import ClusterStatus

# More panes are not legible on one screen.
MAX_NODES: Final = 6
START_TIMEOUT_S: Final = 90.0
END_TIMEOUT_S: Final = 30.0
END_NOTICE_S: Final = 5.0
POLL_S: Final = 0.1
# After a failed start, the rows of each pane that hold a wrapped error and the prompt.
LAST_ROWS: Final = 5
# Columns and lines of the windows until a terminal attaches.
DEFAULT_SIZE: Final = os.terminal_size((160, 44))
# In tmux's status line, where it stays visible in a small terminal.
KEYS: Final = "Ctrl-b z: zoom, Ctrl-b n: complete logs"
# Holds the shell command that arranges the panes, which tmux's own quoting could not keep intact.
ARRANGE_VARIABLE: Final = "_PODWIRE_DEMO_ARRANGE"
# Files in the session's temporary directory; the second appears when a component exits.
SOCKET: Final = "tmux"
EXITED: Final = "exited"
SHELL_HOOKS: Final = "shell"

# The panes' scripts are constants: names and paths reach them only as arguments.
# This one runs a component, and again after each Enter.  Its arguments are tmux's socket, the file
# EXITED, the output filter, and the component's command.
_COMPONENT: Final = f"""
export {PANE_VARIABLE}="$1"
exited=$2 filter=$3; shift 3; trap : INT
{{
  trap : INT
  while "$@"; : >"$exited"; echo 'Press Enter to start it again.'; do read -r line; done
}} 2>&1 | {{ trap '' INT; eval "exec $filter"; }}
"""
# Keys must neither end this pane nor stop its output, which would block the components.
_LOGS: Final = "command -p stty -isig -ixon -icanon -echo; while read -r line; do :; done"
_SHELL: Final = """
printf '%s\\n' "$1"; trap : INT; /bin/sh -c "$2"; exec "$3" -S "$4" kill-server
"""


class Tmux:
    """The private tmux server of one session."""

    def __init__(self, scratch: Path, cluster: str, shows: Collection[str] = ()) -> None:
        self.command = [shutil.which("tmux") or "tmux", "-S", str(scratch / SOCKET)]
        # Inside another session, tmux would refuse to attach.
        self.environment = {
            name: value for name, value in os.environ.items() if name not in ("TMUX", "TMUX_PANE")
        }
        self.environment[CLUSTER_VARIABLE] = cluster
        self.environment[show_option.VARIABLE] = ",".join(sorted(shows))

    def run(self, *arguments: str, check: bool = True) -> str:
        """Run one tmux command and return its output; raises PodwireError if it fails."""
        # An argument that ends with a semicolon would end the command.
        quoted = (f"{each[:-1]}\\;" if each.endswith(";") else each for each in arguments)
        done = subprocess.run(
            [*self.command, "-f", os.devnull, *quoted],
            env=self.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
        )
        if check and (done.returncode or done.stderr):
            raise PodwireError(f"tmux {arguments[0]}: {done.stderr.strip()}")
        return done.stdout.strip()

    def add_pane(self, how: list[str], title: str, script: str, *arguments: str) -> str:
        """Run a shell script in a pane that the tmux command ``how`` creates; return its ID."""
        pane = self.run(*how, "-P", "-F", "#{pane_id}", "/bin/sh", "-c", script, "sh", *arguments)
        # Unlike the title, the option cannot be overwritten by a shell's prompt.
        self.run("set-option", "-p", "-t", pane, "@title", title)
        self.run("select-pane", "-t", pane, "-T", title.replace("#", "##"))
        return pane

    def attach(self) -> int:
        """Show the session in this terminal until it ends or is detached; return the exit code."""
        return subprocess.call([*self.command, "attach"], env=self.environment)


def run_session(
    name: str, network: str, nodes: int, shows: Collection[str], *, expiry: str | None, detach: bool
) -> int:
    """Start the session of a cluster that does not exist yet; raises UsageError or PodwireError."""
    if not 1 <= nodes <= MAX_NODES:
        raise UsageError(f"--nodes must be between 1 and {MAX_NODES} with --tmux, got {nodes}")
    text = _cluster_file(network, nodes, expiry)
    if shutil.which("tmux") is None:
        raise UsageError("--tmux needs tmux 3.0 or later; install it, as with 'apt install tmux'")
    if not (detach or (os.isatty(0) and os.isatty(1))):
        raise UsageError("--tmux needs a terminal; add --detach to start the session without one")
    spec = load_spec(text, name=name, network=network)
    plan = with_free_ports(make_plan(spec, cluster_directory(name), preferred_range(name)))
    scratch = _make_scratch()
    tmux, cleaner = Tmux(scratch, name, shows), None
    print(f"starting cluster {name!r} in tmux", flush=True)
    try:
        (scratch / "cluster.yaml").write_text(text)
        logs = _open_log_window(tmux, name)
        cleaner = _start_cleaner(plan, scratch)
        panes = _add_components(tmux, plan, scratch, logs)
        status = _wait_until_up(plan, scratch, tmux, [*panes.values()])
        is_slow = bool(spec.network.expiry_field) and expiry is None
        _add_shell(tmux, status, scratch, _suggestions(status, expires_slowly=is_slow))
        _keep_arranged(tmux, nodes)
    except BaseException:
        tmux.run("kill-server", check=False)
        if cleaner is None:
            clean_up(name, scratch, plan.etcd_endpoints[0])
        else:
            cleaner.wait()
        raise
    assert cleaner is not None
    code = 0 if detach else tmux.attach()
    if tmux.run("list-sessions", check=False):
        session = DemoSession(cluster_directory(name), str(scratch / SOCKET))
        print(f"cluster {name!r} is running in tmux")
        print(f"attach: {session.attach_command}\nend:    podwire down --name {name}")
        return code
    with contextlib.suppress(subprocess.TimeoutExpired):
        cleaner.wait(END_NOTICE_S)
    if cleaner.returncode is None:
        print("waiting for the cluster's processes; stop any nodes that you added", flush=True)
        cleaner.wait()
    if ClusterDirectory(name).is_running():
        print(f"cluster {name!r} still has processes; stop them, then: podwire down --name {name}")
    else:
        print(f"cluster {name!r} is down")
    return 0


def _cluster_file(network: str, nodes: int, expiry: str | None) -> str:
    """Return the text of the components' cluster file; raises UsageError for ``expiry``."""
    if expiry is None:
        return f"nodes: {nodes}\n"
    field = networks.find(network).expiry_field
    if not field:
        raise UsageError(f"--expiry does not apply to {network}, which has no lease or hold time")
    text = json.dumps({"nodes": nodes, "network": {"type": network, field: expiry}})
    try:
        load_spec(text)
    except UsageError as error:
        raise UsageError(f"--expiry: {error}") from None
    return text


def _make_scratch() -> Path:
    """Create the directory of tmux's socket, etcd's data and the cluster file."""
    base = os.path.abspath(os.environ.get("TMUX_TMPDIR") or tempfile.gettempdir())
    if len(os.fsencode(f"{base}/podwire-demo-12345678/{SOCKET}")) > MAX_UNIX_PATH:
        base = "/tmp"
    try:
        return Path(tempfile.mkdtemp(prefix="podwire-demo-", dir=base))
    except OSError as error:
        raise UsageError(f"cannot create a directory in {base}: {error.strerror}") from None


def _open_log_window(tmux: Tmux, name: str) -> str:
    """Start the session with window 1, for the complete logs; return the path of its terminal."""
    dimensions = ("-x", str(DEFAULT_SIZE.columns), "-y", str(DEFAULT_SIZE.lines))
    pane = tmux.add_pane(
        ["new-session", "-d", "-s", name, "-n", "logs", *dimensions], "logs", _LOGS
    )
    tmux.run("move-window", "-t", ":1")
    return tmux.run("display-message", "-p", "-t", pane, "#{pane_tty}")


def _add_components(tmux: Tmux, plan: ClusterPlan, scratch: Path, logs: str) -> dict[str, str]:
    """Start the components in window 0; return the IDs of their panes by title."""
    panes: dict[str, str] = {}
    for title, arguments in _components(plan, scratch).items():
        how = ["split-window"] if panes else ["new-window", "-t", ":0", "-n", plan.spec.name]
        output_filter = python_command("-m", demo_pane_filter.__name__, title, logs)
        options = (str(scratch / SOCKET), str(scratch / EXITED), shlex.join(output_filter))
        panes[title] = tmux.add_pane(how, title, _COMPONENT, *options, *podwire_command(*arguments))
        tmux.run("select-layout", "tiled")  # makes room for the next pane
    return panes


def _components(plan: ClusterPlan, scratch: Path) -> dict[str, list[str]]:
    """Return the arguments of ``podwire`` for each pane's title."""
    spec, url = plan.spec, plan.etcd_endpoints[0]
    shared = [str(scratch / "cluster.yaml"), f"--cluster={spec.name}"]
    shared += [f"--network={spec.network.name}", f"--etcd-endpoints={url}"]
    urls = [f"--{kind}-client-urls={url}" for kind in ("listen", "advertise")]
    names = [node.spec.name for node in plan.nodes]
    return {
        "etcd": ["etcd", f"--data-dir={scratch / 'etcd'}", *urls],
        "controlplane": ["controlplane", *shared],
        **{name: ["node", *shared, f"--name={name}"] for name in names},
    }


def _wait_until_up(plan: ClusterPlan, scratch: Path, tmux: Tmux, panes: list[str]) -> ClusterStatus:
    """Return the status when all components are ready; raises PodwireError with their output."""
    deadline = time.monotonic() + START_TIMEOUT_S
    while time.monotonic() < deadline and not (scratch / EXITED).exists():
        with contextlib.suppress(UsageError):
            status = asyncio.run(fetch_status(plan.spec.name))
            if status["up"] and len(status["nodes"]) == len(plan.nodes):
                return status
        time.sleep(POLL_S)
    screens = (tmux.run("capture-pane", "-p", "-J", "-t", pane).splitlines() for pane in panes)
    last = "\n".join(line.rstrip() for lines in screens for line in lines[-LAST_ROWS:])
    raise PodwireError(
        f"cluster {plan.spec.name!r} did not start; if its addresses are in use, choose another "
        f"--name. The last lines of its panes:\n{last}"
    )


def _add_shell(tmux: Tmux, status: ClusterStatus, scratch: Path, greeting: str) -> None:
    shell = user_shell.default_shell(os.environ)
    variables = client_environment(status, os.environ)
    argv, env = user_shell.prepare([shell], variables, scratch / SHELL_HOOKS, tmux.environment)
    # Where this installation has the command ``podwire``.
    env["PATH"] = os.pathsep.join((os.path.dirname(sys.executable), *os.get_exec_path()))
    for name, value in env.items() - tmux.environment.items():
        tmux.run("set-environment", "-g", name, value)
    for name in tmux.environment.keys() - env.keys():
        tmux.run("set-environment", "-gu", name)
    # tmux runs each command with its default shell, which must not read start-up files.  It also
    # sets SHELL to that, and may take PATH from the client.
    tmux.run("set-option", "-g", "default-shell", user_shell.PLAIN_SHELL)
    restored = shlex.join(["export", f"SHELL={shell}", f"PATH={env['PATH']}"])
    command = f"{restored}; exec {shlex.join(argv)}"
    tmux.run("set-option", "-g", "default-command", command)
    tmux.run("set-option", "-g", "mouse", "on")
    tmux.run("set-option", "-g", "pane-border-status", "top")
    tmux.run("set-option", "-g", "pane-border-format", " #{@title} ")
    tmux.run("set-option", "-g", "status-right", KEYS)
    arguments = greeting, command, tmux.command[0], tmux.command[2]
    tmux.add_pane(["split-window", "-f", "-v"], "shell", _SHELL, *arguments)


def _keep_arranged(tmux: Tmux, nodes: int) -> None:
    """Arrange the panes now, and whenever the window gets another size."""
    demo_pane_layout.arrange(nodes, tmux.command)
    program = python_command("-m", demo_pane_layout.__name__, str(nodes), *tmux.command)
    tmux.run("set-environment", "-g", ARRANGE_VARIABLE, shlex.join(program))
    action = f"""run-shell 'eval "${ARRANGE_VARIABLE}"'"""
    try:
        tmux.run("set-hook", "-g", "window-resized", action)
    except PodwireError:  # tmux before 3.3
        for hook in ("client-attached", "client-resized"):
            tmux.run("set-hook", "-g", hook, action)


def _suggestions(status: ClusterStatus, *, expires_slowly: bool) -> str:
    option = f"--name {status['name']}"
    kubectl = "kubectl" if find_kubectl() else f"podwire kubectl {option}"
    first, last = status["nodes"][0]["name"], status["nodes"][-1]["name"]
    # Only a packet to another node shows the pod network.
    placement = shlex.quote(json.dumps({"spec": {"nodeName": last}}))
    commands = (
        f"{kubectl} run web --image=nginx --overrides={placement}",
        f"{kubectl} expose pod web --port=80",
        f"podwire trace {option} {first} web:80",
        f"podwire poweroff {option} {last}",
        f"podwire heal {option}",
    )
    intro = "Try these commands; 'exit' removes the cluster."
    if expires_slowly:
        hint = "To see a silent node's routes expire soon, start the demo with --expiry 10s."
        intro = f"{hint}\n{intro}"
    return "\n  ".join((intro, *commands))


def _start_cleaner(plan: ClusterPlan, scratch: Path) -> subprocess.Popen[bytes]:
    """Start the process that cleans up, however the session ends; it may outlive this one."""
    return subprocess.Popen(
        python_command("-m", __name__, plan.spec.name, str(scratch), plan.etcd_endpoints[0]),
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,
    )


def clean_up(name: str, scratch: Path, etcd_url: str) -> None:
    """Wait for the end of the session, whose components die of SIGHUP, and remove its files."""
    # Nothing signals this channel: the command returns when the server exits.
    Tmux(scratch, name).run("wait-for", "end", check=False)
    directory, deadline = ClusterDirectory(name), time.monotonic() + END_TIMEOUT_S
    while directory.is_running() and time.monotonic() < deadline:
        _record_end(scratch)
        time.sleep(POLL_S)
    try:
        url = urlsplit(etcd_url)
        switch = etcd_switch(url.hostname or "", url.port or 0)
        # If the address was in use, the socket is another etcd's.
        if asyncio.run(ask(switch)) is None:
            switch.unlink(missing_ok=True)
        directory.remove_leftovers()
        remove_unused_etcd_records()
    finally:
        shutil.rmtree(scratch, ignore_errors=True)


def _record_end(scratch: Path) -> None:
    """Mark the components that need the session's files, since an added node can outlive them."""
    for files in all_records():
        seen = files.observe()
        if seen is None or seen.is_alive or not isinstance(launch := seen.record.launch, Terminal):
            continue
        if any(f"{scratch}/" in word for word in launch.command):
            with contextlib.suppress(OSError):
                files.write(seen.record._replace(launch=launch._replace(command=(), demo="ended")))


if __name__ == "__main__":
    clean_up(sys.argv[1], Path(sys.argv[2]), sys.argv[3])

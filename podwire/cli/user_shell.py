"""Starts the user's shell so that its clients reach one cluster, whatever start-up files export.

Variables in the environment are not enough, because the shell reads those files afterwards.  So
each kind of shell gets a hook that runs after them.  bash, zsh and fish also run it before each
prompt, since prompt hooks such as direnv's export variables too.  The hooks of all kinds are in the
environment, because a start-up file may replace its shell with another.
"""

from __future__ import annotations

import os
import re
import shlex
import shutil
import subprocess
import sys
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.cluster.state.home import home

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence
    from pathlib import Path

# These override a kubeconfig or ``podwire env``.  BASH_ENV names a start-up file of scripts, such
# as a version manager's wrapper of kubectl.
OVERRIDING: Final = (
    "BASH_ENV",
    "ETCDCTL_CACERT",
    "ETCDCTL_CERT",
    "ETCDCTL_DISCOVERY_SRV",
    "ETCDCTL_ENDPOINTS",
    "ETCDCTL_KEY",
    "ETCDCTL_PASSWORD",
    "ETCDCTL_USER",
    "HELM_KUBEAPISERVER",
    "HELM_KUBEASGROUPS",
    "HELM_KUBEASUSER",
    "HELM_KUBECAFILE",
    "HELM_KUBECONTEXT",
    "HELM_KUBEINSECURE_SKIP_TLS_VERIFY",
    "HELM_KUBETLS_SERVER_NAME",
    "HELM_KUBETOKEN",
    "KUBERNETES_MASTER",
    "KUBERNETES_SERVICE_HOST",
    "KUBERNETES_SERVICE_PORT",
)
PLAIN_SHELL: Final = "/bin/sh"
_KINDS: Final = {
    "bash": "bash",
    "zsh": "zsh",
    "fish": "fish",
    **dict.fromkeys(("sh", "ash", "dash", "ksh", "mksh", "oksh"), "sh"),
}
_LOGIN: Final = frozenset(("-l", "--login", "-il", "-li"))

# The scripts are constants, and find each other through this variable.
_DIRECTORY: Final = "_PODWIRE_SHELL"
_SH_HOOK: Final = "${_PODWIRE_SHELL}/rc.sh"  # the shell expands ENV
_BASH_HOOK: Final = '. "$_PODWIRE_SHELL/prompt.bash"'
_FISH_HOOK: Final = "fish/vendor_conf.d/podwire.fish"
_DEFAULT_DATA_DIRS: Final = "/usr/local/share:/usr/share"
_PROBE_EXIT_CODE: Final = 42
_SCRIPTS: Final = {
    "probe/.zshenv": f"exit {_PROBE_EXIT_CODE}\n",
    # The subshell fails if a variable is read-only.
    "started.sh": """\
if ( . "$_PODWIRE_SHELL/select.sh" ); then
  . "$_PODWIRE_SHELL/select.sh"
else
  echo 'podwire: cannot select the cluster in your shell; starting /bin/sh instead' >&2
  exec /bin/sh -c '. "$_PODWIRE_SHELL/select.sh"; unset ENV; exec /bin/sh'
fi
""",
    # A login shell would skip the hook of bash, and its profile could replace that of sh.
    "rc.sh": """\
ENV=$_PODWIRE_USER_ENV
if [ -n "${_PODWIRE_LOGIN-}" ]; then
  unset _PODWIRE_LOGIN
  if [ -r /etc/profile ]; then . /etc/profile; fi
  if [ -r "$HOME/.profile" ]; then . "$HOME/.profile"; fi
fi
eval "ENV=\\"${ENV-}\\""
if [ -r "$ENV" ]; then . "$ENV"; fi
export ENV='${_PODWIRE_SHELL}/rc.sh'
. "$_PODWIRE_SHELL/started.sh"
""",
    "rc.bash": f"""\
if [ "${{PROMPT_COMMAND-}}" = '{_BASH_HOOK}' ]; then unset PROMPT_COMMAND; fi
if [ -n "${{_PODWIRE_LOGIN-}}" ]; then
  unset _PODWIRE_LOGIN
  if [ -r /etc/profile ]; then . /etc/profile; fi
  if [ -r ~/.bash_profile ]; then . ~/.bash_profile
  elif [ -r ~/.bash_login ]; then . ~/.bash_login
  elif [ -r ~/.profile ]; then . ~/.profile
  fi
elif [ -r ~/.bashrc ]; then . ~/.bashrc
fi
. "$_PODWIRE_SHELL/started.sh"
if [ -n "${{PROMPT_COMMAND[1]+set}}" ]; then
  PROMPT_COMMAND+=('{_BASH_HOOK}')
else
  export PROMPT_COMMAND="${{PROMPT_COMMAND:+$PROMPT_COMMAND
}}"'{_BASH_HOOK}'
fi
""",
    # Later hooks may show the exit code of the last command.
    "prompt.bash": """\
_podwire_status=$?
. "$_PODWIRE_SHELL/select.sh"
return "$_podwire_status"
""",
    # zsh reads the other start-up files itself.  A scheduled command runs before the first prompt,
    # after the user's hooks.
    ".zshenv": """\
if [[ -n $_PODWIRE_USER_ZDOTDIR ]]; then ZDOTDIR=$_PODWIRE_USER_ZDOTDIR; else unset ZDOTDIR; fi
_podwire_select() { . "$_PODWIRE_SHELL/select.sh" }
_podwire_started() {
  . "$_PODWIRE_SHELL/started.sh"
  precmd_functions+=(_podwire_select)
  preexec_functions+=(_podwire_select)
  export ZDOTDIR=${ZDOTDIR:-$_PODWIRE_SHELL}
}
if [[ -o interactive ]]; then sched +0 _podwire_started; fi
if [[ -r ${ZDOTDIR:-$HOME}/.zshenv ]]; then . "${ZDOTDIR:-$HOME}/.zshenv"; fi
_podwire_select
""",
    _FISH_HOOK: """\
function _podwire_select --on-event fish_prompt --on-event fish_preexec
    source $_PODWIRE_SHELL/select.fish
end
_podwire_select
""",
}


class Launch(NamedTuple):
    """A shell's command line and its complete environment."""

    argv: list[str]
    env: dict[str, str]


def default_shell(environ: Mapping[str, str]) -> str:
    """Return ``$SHELL``, or with a warning /bin/sh if there is no hook for it."""
    shell = environ.get("SHELL") or PLAIN_SHELL
    if _kind_of(shell):
        return shell
    print(
        f"podwire: starting {PLAIN_SHELL}, because the start-up files of {shell} could select "
        "another cluster; set SHELL to bash, zsh or fish",
        file=sys.stderr,
    )
    return PLAIN_SHELL


def is_shell(argv: Sequence[str]) -> bool:
    """Whether this command line opens a shell that ``prepare`` supports, instead of a script."""
    return _LOGIN.union(("-i",)).issuperset(argv[1:]) and bool(_kind_of(argv[0]))


def _kind_of(program: str) -> str:
    # The name counts first: bash behaves like sh under that name.
    for path in (program, os.path.realpath(shutil.which(program) or program)):
        if kind := _KINDS.get(re.sub(r"[-.\d]+$", "", os.path.basename(path))):
            return kind
    return ""


def prepare(
    argv: Sequence[str], variables: Mapping[str, str], directory: Path, environ: Mapping[str, str]
) -> Launch:
    """Write the hooks that keep ``variables`` set into a private directory; raises OSError.

    ``argv`` satisfies ``is_shell``.  The directory must exist as long as the shell.
    """
    variables = {**variables, "PODWIRE_HOME": str(home())}
    cleared = [name for name in OVERRIDING if name not in variables]
    selection = {
        "select.sh": _select_in_sh(variables, cleared),
        "select.fish": _select_in_fish(variables, cleared),
    }
    for name, text in (_SCRIPTS | selection).items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(os.fsencode(text))
    env = {name: value for name, value in environ.items() if name not in cleared}
    env |= variables | _hook_variables(directory, environ)
    program, *options = argv
    kind = _kind_of(program)
    if kind == "zsh" and shutil.which(program) and not _reads_zdotdir(argv, directory, env):
        print(
            f"podwire: starting {PLAIN_SHELL}, because the system's zshenv makes {program} ignore "
            "ZDOTDIR, so it could select another cluster; set SHELL to bash or fish",
            file=sys.stderr,
        )
        program, kind = PLAIN_SHELL, "sh"
    if kind in ("bash", "sh") and not _LOGIN.isdisjoint(options):
        env["_PODWIRE_LOGIN"], options = "1", ["-i"]
    if kind == "bash":
        options = ["--rcfile", str(directory / "rc.bash"), *options]
    elif kind == "fish":
        options = ["--init-command", f"source ${_DIRECTORY}/{_FISH_HOOK}", *options]
    elif kind == "sh":  # elsewhere, applications use ENV for other things
        is_nested = environ.get("ENV") == _SH_HOOK
        env["_PODWIRE_USER_ENV"] = environ.get("_PODWIRE_USER_ENV" if is_nested else "ENV", "")
        env["ENV"] = _SH_HOOK
    return Launch([program, *options], env)


def _reads_zdotdir(argv: Sequence[str], directory: Path, env: Mapping[str, str]) -> bool:
    """Whether zsh would run its hook.  No option skips /etc/zshenv, which can prevent that."""
    probe = subprocess.run(
        [*argv, "-i", "-c", ""],
        env={**env, "ZDOTDIR": str(directory / "probe")},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        start_new_session=True,  # an interactive shell would take the terminal
        check=False,
    )
    return probe.returncode == _PROBE_EXIT_CODE


def _hook_variables(directory: Path, environ: Mapping[str, str]) -> dict[str, str]:
    """Return the variables through which any bash, zsh or fish finds its hook."""
    is_nested = _DIRECTORY in environ and environ.get("ZDOTDIR") == environ[_DIRECTORY]
    zdotdir = environ.get("_PODWIRE_USER_ZDOTDIR" if is_nested else "ZDOTDIR", "")
    return {
        _DIRECTORY: str(directory),
        "PROMPT_COMMAND": environ.get("PROMPT_COMMAND") or _BASH_HOOK,
        "ZDOTDIR": str(directory),
        "_PODWIRE_USER_ZDOTDIR": zdotdir,
        "XDG_DATA_DIRS": f"{directory}:{environ.get('XDG_DATA_DIRS') or _DEFAULT_DATA_DIRS}",
    }


def _select_in_sh(variables: Mapping[str, str], cleared: Sequence[str]) -> str:
    assignments = (f"{name}={shlex.quote(value)}" for name, value in variables.items())
    return f"export {' '.join(assignments)} && unset {' '.join(cleared)}\n"


def _select_in_fish(variables: Mapping[str, str], cleared: Sequence[str]) -> str:
    lines = []
    for name, value in variables.items():
        escaped = value.replace("\\", "\\\\").replace("'", "\\'")
        lines.append(f"set -gx {name} '{escaped}'\n")
    for name in cleared:
        # Erasing a universal variable would change the user's configuration, so it is shadowed.
        lines.append(f"set -eg {name}; if set -qU {name}; set -gx {name} ''; end\n")
    return "".join(lines)

"""The export reads the same settings as the real npm."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from podwire.apps.learn.site import npmrc

# Each level also sets the keys of the levels that override it.
LEVELS = ("environment", "project", "user", "global")
SYNTAX = r"""
; a comment
  # another
  spaces  =  a b  ; a comment
escaped=a\;b\#c\\d\e#comment
double="a;\u0041 # b"
single='a;b'
flag
repeated=first
repeated=last
variable=${WORD}/${NOT_SET}/\${WORD}/\\${WORD}
key-${WORD}=a=b
@scope:registry=http://127.0.0.1/scoped/
[section]
repeated=in a section
"""
KEYS = "spaces escaped double single flag repeated variable key-word @scope:registry"


@pytest.mark.slow
@pytest.mark.parametrize("is_workspace", [False, True])
def test_settings_agree_with_npm(tmp_path, monkeypatch, is_workspace):
    program = shutil.which("npm") or pytest.skip("npm is not installed")
    for name in [name for name in os.environ if name.lower().startswith("npm_config_")]:
        monkeypatch.delenv(name)
    user_file = "elsewhere" if is_workspace else ".npmrc"
    files = {"project": "project/.npmrc", "user": user_file, "global": "prefix/etc/npmrc"}
    for folder in ("project/packages/a/src", "prefix/etc"):
        (tmp_path / folder).mkdir(parents=True)
    for level, file in files.items():
        lines = "".join(f"from-{key}={level}\r\n" for key in LEVELS[: LEVELS.index(level) + 1])
        more = f"globalconfig=~/{files['global']}\n{SYNTAX}" if level == "user" else ""
        (tmp_path / file).write_text(lines + more)
    (tmp_path / "project/package.json").write_text('{"workspaces": ["packages/*"]}')
    variables = {"HOME": tmp_path, "WORD": "word", "NPM_CONFIG_FROM_ENVIRONMENT": "environment"}
    variables |= {"NPM_CONFIG_UPDATE_NOTIFIER": "false", "NPM_CONFIG_OFFLINE": "true"}
    if is_workspace:
        (tmp_path / "project/packages/a/package.json").write_text('{"name": "a"}')
        variables["NPM_CONFIG_USERCONFIG"] = tmp_path / user_file
    for name, value in variables.items():
        monkeypatch.setenv(name, str(value))
    monkeypatch.chdir(tmp_path / "project/packages/a/src")

    keys = [*KEYS.split(), *(f"from-{level}" for level in LEVELS)]
    root = tmp_path / "project"
    if is_workspace:  # "npm get" does not run there, but reads the file of this directory
        assert subprocess.check_output([program, "prefix"], text=True).strip() == str(root)
    real = subprocess.check_output(
        [program, "get", *keys], text=True, cwd=root if is_workspace else None
    )
    settings = npmrc.load(pytest.fail)
    assert [f"{key}={settings[key].value}" for key in keys] == real.splitlines()
    assert [settings[f"from-{level}"].value for level in LEVELS] == [*LEVELS]


def test_the_download_needs_no_dependency():
    program = "from podwire.apps.learn.site import npm; npm.fetch"
    subprocess.run([sys.executable, "-S", "-c", program], cwd=Path(__file__).parents[3], check=True)

"""Each rule of ``make lint`` reports a violation, and accepts the same code where it belongs."""

from __future__ import annotations

from typing import TYPE_CHECKING

import pytest

from tools.source_rules.check import main, violations
from tools.source_rules.source_file import SourceFile

if TYPE_CHECKING:
    from pathlib import Path

# Code with one violation, by a file in which it is allowed.
EXAMPLES = {
    "emulator/host/watched_process.py": [
        "os.strerror(2)",
        "from os import strerror",
        "OSError(linux.EPIPE, 'text')",
        "ConnectionResetError(104, 'text')",
        "signal.Signals['SIGUSR1']",
    ],
    "emulator/kube/client/rest.py": ["error.errno == linux.EPIPE"],
    "emulator/base/cpython/a.py": [
        "import a.b\na.b.x = own.y = 1",
        "from c import D\ndel D.z",
        "import a\nsetattr(a, 'w', 1)",
        "def f():\n  import a\n  with g() as (x, *a.y): pass",
        "import a\na.z += a.read",
        "import a\nprint([0 for n, a.x in pairs])",
    ],
    "emulator/net/aio/stack_http.py": [
        "from aiohttp import web\nclass R(web.Response): pass",
        "import aiohttp\nrequest._version",
    ],
    "emulator/base/installation.py": ["run([sys.executable, '-m', 'a'], cwd=Path(sys.executable))"],
    "emulator/base/eras.py": ["name = '2017'"],
    "podwire/cli/exec.py": [
        "from podwire.emulator.base.eras import COREOS_2017",
        "eras.find_era(name)",
        "spec.era.name != name",
    ],
    "agents/calico/a.py": ["name == 'calico'"],
    "podwire/cli/a.py": [
        "f'kubectl delete pod {name}'",
        "suggest('machines add')",
        "print('run podwire machines')",
        "advise('wait', in_browser='run podwire machines')",
    ],
}


@pytest.mark.parametrize(
    ("allowed", "code"), [(path, code) for path, codes in EXAMPLES.items() for code in codes]
)
def test_code_is_reported_except_where_it_belongs(allowed: str, code: str) -> None:
    assert len(violations(SourceFile("podwire/diagnosis/a.py", code))) == 1
    assert violations(SourceFile(allowed, code)) == []


def test_a_violation_fails_the_check_with_its_place(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "etcd/core").mkdir(parents=True)
    (tmp_path / "etcd/core/a.py").write_text("import time\ntime.time = None\n")
    assert main(tmp_path) == 1
    assert capsys.readouterr().out.startswith("etcd/core/a.py:2: time.time: Do not assign")

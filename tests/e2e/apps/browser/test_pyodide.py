"""Podwire under Pyodide in Node.js behaves as on Linux, or names what the browser lacks."""

from __future__ import annotations

import json
import random
from pathlib import Path
from typing import Any, NamedTuple

import pytest

from podwire.agents import networks
from podwire.agents.apiserver.proxy import nodeproxy
from podwire.agents.kubelet.api import server as kubelet_server
from podwire.agents.node import boot
from podwire.apps.learn import catalog
from podwire.apps.learn.site.bundle import write_runtime
from podwire.emulator.base.tls.support import NO_TLS
from podwire.emulator.userland.shell.commands.kubectl.core import kubeconfig
from tests.support import browser_session, random_session
from tests.support.macos.transcript import ON_NODE
from tests.support.programs import jq_cases
from tests.support.pyodide import scenarios
from tests.support.pyodide.node import in_pyodide, needs_node, run_script

pytestmark = [pytest.mark.e2e, pytest.mark.timeout(1500), needs_node]

# The page's own files and the lessons get the rest of 20 MB.
MAX_RUNTIME_BYTES = 18_500_000
API = "172.17.4.101:6443"
TLS_CLIENTS = (
    f"curl -sSk https://{API}/version",
    f"wget https://{API}/version",
    f"ab https://{API}/version",
    f"httping -c 1 https://{API}/version",
    "podwire trace node-0 https://10.3.0.1/version",
)
# With RBAC, a valid token is forbidden (403), and a changed one is unauthorized (401).
IN_CLUSTER = """
kubectl run tools --image=nicolaka/netshoot -- sleep infinity
kubectl wait --for=condition=Ready pod/tools
T=$(kubectl exec tools -- cat /var/run/secrets/kubernetes.io/serviceaccount/token)
for token in $T ${T}A $(echo $T | sed 's/[.]e/.f/'); do
  kubectl exec tools -- curl -s -o /dev/null -w '%{http_code} ' -H "Authorization: Bearer $token" \
    http://10.3.0.1:443/api/v1/namespaces/default/pods/tools
done"""
# The API server logs the forbidden request as a warning.
DENIAL = (
    'request denied: User "system:serviceaccount:default:default" cannot get resource "pods" '
    'in API group "" in the namespace "default"\n'
)
# These need the OpenAPI documents, tarfile and difflib.
KUBECTL = """
kubectl explain svc.spec.type | grep FIELD
echo copied > /tmp/a; kubectl cp /tmp/a tools:/tmp/b; kubectl cp tools:tmp/b /tmp/c; cat /tmp/c
kubectl create cm new --dry-run=client -o yaml | kubectl diff -f - | grep '+kind'
kubectl debug tools -q --attach --image=busybox -- hostname
kubectl auth can-i get pods --as=jane"""

SLOW_PATTERN = f"echo {'a' * 40} | grep -E '(a*)*b'"
# jq must work again after it has run out of calls, memory or stack.
JQ_BEYOND_LIMITS = (
    "jq -n 'def f: f; f'",
    "jq -n 'def f: [f]; f'",
    "jq -n 'reduce range(40) as $i (\"x\"; . + .)'",
)
JQ_SCRIPTS = [f"cd /tmp\n{jq_cases.script_of(case)}" for case in jq_cases.CASES]
TEXTS = ["", "ab.c1", "béAé a\n", "😀a", "a" * 40]
# The lesson that every run compares.
LESSON = "gossip"
CALICO = "{nodes: 2, network: calico, dns: false}"


class Results(NamedTuple):
    """What the scenarios returned under Pyodide."""

    lesson: list[str]
    commands: list[str]
    errors: list[str]
    jq: list[str]
    encryption: list[str]
    regexps: list[Any]


def go_patterns() -> list[str]:
    atoms = (
        r"a b é . \. \d \pL \w [a-c] [^a] [[:alpha:]] (a|b) (?P<n>b) (c)? (?i:A) ^ $ \z \b \Q.\E"
    )
    rng = random.Random(0)
    patterns = [
        "".join(
            atom + rng.choice(["", "", "*", "+", "?", "*?", "{1,2}"])
            for atom in rng.sample(atoms.split(), rng.randint(1, 4))
        )
        for _ in range(300)
    ]
    patterns += ["(a", "a)", "[a", "a**", "*", "(?=a)", r"(a)\1", "a{1001}", "[b-a]", "\\", r"\C"]
    patterns += ["(a*)*b", r"(?:\pL{1000}){1000}"]
    return patterns


@pytest.fixture(scope="module")
def site(tmp_path_factory: pytest.TempPathFactory) -> Path:
    directory = tmp_path_factory.mktemp("site")
    reports: list[str] = []
    write_runtime(directory, reports.append)
    assert not [each for each in reports if "cannot" in each]
    return directory


@pytest.fixture(scope="module")
def results(site: Path) -> Results:
    """Run the scenarios in one process, because starting it and importing take half of the time."""
    weave = json.dumps({"nodes": 2, "network": "weave", "rbac": True})
    returned = in_pyodide(
        site,
        ["lesson_transcript", LESSON],
        ["commands", weave, [*TLS_CLIENTS, IN_CLUSTER, SLOW_PATTERN, KUBECTL]],
        ["commands", CALICO, ON_NODE],
        ["commands", "{nodes: 1, dns: false}", [*JQ_BEYOND_LIMITS, *JQ_SCRIPTS]],
        ["encryption"],
        ["regexps", go_patterns(), TEXTS],
        stderr=DENIAL,
    )
    return Results(*returned)


def test_the_runtime_is_small_and_has_the_licenses(site: Path) -> None:
    assert sum(path.stat().st_size for path in site.glob("runtime/*")) < MAX_RUNTIME_BYTES
    licenses = (site / "runtime/LICENSES.txt").read_text()
    for name in ("Pyodide", "RE2JS", "jq-wasm", "aiohttp", "yarl", "protobuf", "podwire"):
        assert len(licenses.partition(f"==== {name} ")[2].partition("\n====")[0]) > 400, name


@pytest.fixture
def plain_http(monkeypatch: pytest.MonkeyPatch) -> None:
    """Reach the API server and kubelets without TLS, whose handshakes take virtual time."""
    for module in (boot, kubeconfig, nodeproxy):
        monkeypatch.setattr(module, "SCHEME", "http")
    monkeypatch.setattr(kubelet_server, "HAS_TLS", False)


@pytest.mark.usefixtures("plain_http")
@pytest.mark.thorough(*(name for name in catalog.NAMES if name != LESSON))
@pytest.mark.parametrize("name", catalog.NAMES)
def test_a_lesson_prints_the_same_as_on_linux(site: Path, results: Results, name: str) -> None:
    outputs = results.lesson if name == LESSON else in_pyodide(site, ["lesson_transcript", name])[0]
    assert outputs == scenarios.lesson_transcript(name)
    assert outputs[-1] == "solved"


def test_errors_are_the_same_as_on_linux(results: Results) -> None:
    assert results.errors == scenarios.commands(CALICO, list(ON_NODE))
    assert "Connection refused" in results.errors[1]


@pytest.mark.thorough(
    repeats="tests/e2e/apps/browser/test_lesson_page.py::"
    "test_a_learner_solves_reloads_shares_and_hands_in_lessons"
)
@pytest.mark.parametrize("network", networks.NAMES)
def test_a_generated_session_replays_under_cpython(
    site: Path, tmp_path: Path, network: str
) -> None:
    # Pyodide cannot import the tests' package, so the script contains both modules.
    source = "".join(Path(each.__file__).read_text() for each in (browser_session, random_session))
    script = tmp_path / "session.py"
    script.write_text(source.replace("from tests.support.browser_session import PROMPT, Page", ""))
    log = run_script(site, script, network, "1", "20")
    transcript = browser_session.replayed_by_command(log.encode())
    assert transcript.endswith("The output is the same as in the recording.\n")


def test_what_the_browser_lacks_is_named_and_the_rest_works(results: Results) -> None:
    *failures, tokens, grep, _ = results.commands
    for output in failures:
        assert NO_TLS.lower() in output.lower()
        assert not output.endswith("[0]")
    assert tokens.endswith("403 401 401 [0]")
    assert "it requires too much backtracking" in grep
    assert results.encryption == [
        f"{x} is not available in the browser" for x in ("cryptography", "encryption")
    ]


def test_kubectl_has_what_its_commands_need(results: Results) -> None:
    expected = "FIELD: type <string>\ncopied\n+kind: ConfigMap\ntools\nno\n"
    assert expected in results.commands[-1]


def test_jq_prints_what_the_real_one_prints_also_after_a_limit(results: Results) -> None:
    limit = "jq: error: the filter needs too much CPU time or memory\n[5]"
    expected = [f"$ {line}\n{limit}" for line in JQ_BEYOND_LIMITS]
    for script, case in zip(JQ_SCRIPTS, jq_cases.CASES, strict=True):
        expected.append(f"$ {script}\n{jq_cases.recorded()[case]}[0]")
    assert results.jq == expected


def test_go_regular_expressions_match_as_on_linux(results: Results) -> None:
    expected = scenarios.regexps(go_patterns(), TEXTS)
    pairs = zip(results.regexps, expected, strict=True)
    assert [pair for pair in pairs if pair[0] != pair[1]] == []

"""Tab completion, on sources in memory."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING

import pytest
from hypothesis import given
from hypothesis import strategies as st

from podwire.apps.browser.completion import Completion, complete, in_columns
from podwire.apps.browser.completion.core import MAX_CANDIDATES
from podwire.cli.virtual_shell.commands import AVAILABLE
from podwire.emulator.kube.client.resource import DEPLOYMENTS, NAMESPACES, NODES, PODS, SERVICES
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
from podwire.emulator.userland.shell.commands.kubectl.verbs.table import VERBS

if TYPE_CHECKING:
    from podwire.emulator.kube.client.resource import Resource

SHORT_NAMES = {PODS: "po", SERVICES: "svc", NODES: "no", NAMESPACES: "ns", DEPLOYMENTS: "deploy"}
OBJECTS = {
    ("pods", "default"): ["web-1", "web-2", "client"],
    ("pods", "shop"): ["cart"],
    ("services", "default"): ["kubernetes"],
    ("deployments", "default"): ["web"],
    ("nodes", ""): ["node-1", "node-2"],
    ("namespaces", ""): ["default", "shop"],
}


class FakeSources:
    def __init__(self, *files: str) -> None:
        self._files = {"": files or ("app.yaml", "apps/", ".hidden"), "apps/": ("a.yaml", "b.yaml")}

    def commands(self, prefix: str) -> list[str]:
        return ["cat", "curl", "grep", "kubectl", "podwire"]

    def aliases(self) -> dict[str, str]:
        return {"k": "kubectl", "shop": "k -n shop", "loop": "loop loop"}

    def files(self, directory: str) -> tuple[str, ...]:
        return self._files.get(directory, ())

    def machines(self) -> list[str]:
        return ["node-1", "node-2", "laptop"]

    def resources(self) -> list[Kind]:
        return [
            Kind(resource, resource.kind.lower(), (short,), (), frozenset(("get",)))
            for resource, short in SHORT_NAMES.items()
        ]

    def namespace(self) -> str:
        return "default"

    def objects(self, resource: Resource, namespace: str) -> list[str]:
        return OBJECTS.get((resource.plural, namespace if resource.namespaced else ""), [])


@pytest.mark.parametrize(
    "marked",
    [
        # Commands; the text after the arrow is inserted.
        *("gr→ep ", "sh→op ", "a | gr→ep ", "a;gr→ep ", "a && gr→ep ", "a $(gr→ep ", "a `gr→ep "),
        *('a "$(gr→ep ', "a <(gr→ep ", "if gr→ep ", "A=1 gr→ep ", "watch -n 1 gr→ep ", "sudo sh→"),
        *("k exec client -- cu→rl ", "k exec client -- cat ap→", "podwire exec node-1 cu→rl "),
        # Files.
        *("cat app.→yaml ", "cd ap→ps/", "cat apps/b→.yaml ", "cat .→hidden ", "cat 'app.→yaml' "),
        *("k get po >app.→yaml ", "a $(b) app.→yaml ", "loop app.→yaml ", "apps/a→.yaml "),
        *("cat $app.→", "cat # app.→", "cat app.\\→", "cat nowhere/→", "echo '| gr→"),
        # kubectl.
        *("kubectl desc→ribe ", "k -n shop ge→t ", "k rollout stat→us ", "k nosuch →"),
        *("k set im→age ", "k config use→-context ", "k completion b→ash "),
        *("k get dep→loyments ", "k get sv→c ", "k get po,ser→vices ", "k get svc →kubernetes "),
        *("k get pod/c→lient ", "k get po web-1 w→eb-2 ", "k get po 2>&1 c→lient ", "k get x →"),
        *("k get -n shop po →cart ", "k -nshop get po →cart ", "k get --namespace=shop po →cart "),
        *("shop logs →cart ", "k exec -it c→lient ", "k logs -f c→lient ", "k logs client c→"),
        *("k logs dep→loyment/", "k logs deploy/→web ", "k rollout undo deploy →web "),
        *("k drain node-1 →node-2 ", "k taint →nodes ", "k label no node-2 →node-1 ", "k run →"),
        *("k get -n s→hop ", "k get -o y→aml ", "k get -ow→ide ", "k get --output=jsonp→ath"),
        *("k get -o wide po c→lient ", "k get --show-l→abels ", "k apply -f app.→yaml "),
        *("k create ing→ress ", "k create service nodep→ort ", "k create ingress a --ru→le "),
        *("k run x --dry-run=c→lient ", "podwire kubectl get sv→c ", "watch k get sv→c "),
        *("k create deploy x --ima→ge ", "k events po→", "k cp app.→yaml ", "k auth can-i po→"),
        # podwire and ssh.
        *("podwire diag→nose ", "podwire crash node-1 l→aptop ", "podwire cut node-1,l→aptop "),
        *("podwire shell p→od/", "podwire shell pod/c→lient ", "podwire logs -n shop →cart "),
        *("podwire trace c→lient ", "podwire trace client k→ubernetes ", "podwire trace a b →"),
        *("podwire diagnose -o j→son ", "podwire trace --ou→tput ", "podwire trace --sv→"),
        *("podwire shell -n s→hop ", "podwire stop →", "ssh root@l→aptop "),
    ],
)
def test_tab_inserts_what_all_candidates_share(marked: str) -> None:
    line, insertion = marked.split("→")
    assert complete(line, FakeSources()).insertion.removesuffix("=") == insertion


def test_an_ambiguous_word_has_candidates_without_their_directory_or_type() -> None:
    sources = FakeSources()
    assert complete("cat ", sources) == Completion("app", ("app.yaml", "apps/"))
    assert complete("cat apps/", sources) == Completion("", ("a.yaml", "b.yaml"))
    assert complete("k get po/w", sources) == Completion("eb-", ("web-1", "web-2"))
    assert complete("k get po/c", sources).candidates == ()


def test_candidates_are_limited_and_printable() -> None:
    sources = FakeSources("\x1b[2J", "a\nb", *(f"{n:03}" for n in range(MAX_CANDIDATES + 5)))
    found = complete("cat ", sources).candidates
    assert (len(found), found[0], found[-1]) == (MAX_CANDIDATES, "000", "(6 more)")


def test_every_verb_and_subcommand_has_options() -> None:
    for verb in VERBS:
        assert "--namespace" in complete(f"k {verb} --", FakeSources()).candidates
    for name in set(AVAILABLE) - {"kubectl", "calicoctl"}:
        assert complete(f"podwire {name} --hel", FakeSources()).insertion == "p "


@given(name=st.text(" a'\"\\$;*#~(語", min_size=1), quote=st.sampled_from(["", "'", '"']))
def test_a_completed_name_is_one_word(name: str, quote: str) -> None:
    line = f"cat {quote}"
    line += complete(line, FakeSources(name)).insertion
    # Unlike shells, shlex keeps the backslash of "\$".
    assert shlex.split(line.replace("\\$", "$") if quote == '"' else line) == ["cat", name]


@given(st.lists(st.sampled_from([*" \\'\"`$()<>&|#=/,-", "k ", "get ", "-n", "podwire cut "])))
def test_any_line_gets_printable_text(parts: list[str]) -> None:
    assert complete("".join(parts), FakeSources()).insertion.isprintable()


def test_columns_fill_the_width() -> None:
    assert in_columns(["a", "語語", "c", "d", "e"], 17) == "a     c     e\n語語  d\n"
    assert in_columns(["a", "語語", "c", "d", "e"], 16) == "a     d\n語語  e\nc\n"
    assert in_columns(["long", "b"], 2) == "long\nb\n"
    assert in_columns([], 80) == ""

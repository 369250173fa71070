"""Keeps commands that delete claims, volumes or namespaces out of remedies and undos.

Such a deletion cannot be taken back.  A command can also cause it indirectly: it deletes an owner
of claims or a CustomResourceDefinition, replaces a pod with an ephemeral volume, scales down a
StatefulSet that deletes its claims, or sets such a policy.
"""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.diagnosis.core.commands.command_lines import pipelines_of
from podwire.diagnosis.core.commands.kubectl_calls import parse_call, printed_objects
from podwire.diagnosis.core.model.finding import Subject, remedy_in
from podwire.diagnosis.core.model.obstacle import listed
from podwire.diagnosis.core.views.claim_owners import CLAIM, claims_by_owner
from podwire.diagnosis.core.views.objects import label_of
from podwire.diagnosis.core.views.pod_sources import workload_of
from podwire.emulator.kube.apimachinery import labels
from podwire.emulator.kube.apimachinery.objects import dig, name_of, namespace_of
from podwire.emulator.kube.client.meta import labels_of

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from podwire.diagnosis.core.commands.command_lines import Pipeline
    from podwire.diagnosis.core.commands.kubectl_calls import Call
    from podwire.diagnosis.core.model.evidence import Evidence
    from podwire.diagnosis.core.model.finding import Finding

_VOLUME: Final = "PersistentVolume"
_DEFINITION: Final = "CustomResourceDefinition"
# What the deletion of an object of these kinds destroys.
_CONTENTS: Final = {
    CLAIM: "its files",
    _VOLUME: "its files",
    "Namespace": "all objects and volumes in it",
    _DEFINITION: "all objects of that kind, and the volumes that they own",
}
_SHORT_NAMES: Final = {
    "pvc": CLAIM,
    "pv": _VOLUME,
    "ns": "Namespace",
    "crd": _DEFINITION,
    "sts": "StatefulSet",
    "deploy": "Deployment",
    "ds": "DaemonSet",
}
_WITHOUT_NAMESPACE: Final = (_VOLUME, "Namespace", _DEFINITION)
# In a patch of an object of these kinds, the texts that can make a controller delete a volume.
_RELEASING: Final = {_VOLUME: ('"Delete"', "claimRef"), "StatefulSet": ('"Delete"',)}
# The name of a target that stands for every object of its kind.
_ALL: Final = "*"


class Loss(NamedTuple):
    """An object that a command deletes with its data, and the ``target`` that the command names."""

    lost: Subject
    target: Subject
    is_ephemeral: bool = False

    def __str__(self) -> str:
        kind, name, _ = self.lost
        if kind not in _CONTENTS:
            return f"the claims of {kind} {label_of(self.lost)} and their files"
        what = f"every selected {kind}" if name == _ALL else f"{kind} {label_of(self.lost)}"
        return f"{what} and {_CONTENTS[kind]}"


def losses_of(command_line: str, evidence: Evidence) -> list[Loss]:
    """Return the claims, volumes and namespaces that a command line can delete."""
    losses = [loss for each in pipelines_of(command_line) for loss in _losses(each, evidence)]
    return list({loss.lost: loss for loss in losses}.values())


def describe_losses(losses: Sequence[Loss]) -> str:
    """Return what is lost, as the object of the verb "delete"."""
    return listed([*map(str, losses)], "objects with data")


def without_data_loss(finding: Finding, evidence: Evidence) -> Finding:
    """Return a finding whose remedy deletes no data, unless that is the cause and it says so."""
    remedy = remedy_in(finding)
    losses = losses_of(remedy.command_line, evidence)
    if not losses:
        return finding
    start = f"{remedy.advice}. " if remedy.advice else ""
    if not all(_is_cause(loss, finding, evidence) for loss in losses):
        reason = f"There is no command, because it would delete {describe_losses(losses)}."
        return replace(finding, remedy=start + reason)
    warning = f"This deletes {describe_losses(losses)}"
    if remedy.advice.endswith(warning):
        return finding
    return replace(finding, remedy=remedy.with_advice(start + warning))


def _is_cause(loss: Loss, finding: Finding, evidence: Evidence) -> bool:
    """Return whether a finding is about the lost object; an ephemeral claim is part of its pod."""
    about = finding.subject
    if not loss.is_ephemeral:
        return about == loss.lost
    pod = evidence.get(*about) if about.kind == "Pod" else None
    return loss.target in (about, pod and workload_of(pod))


def _losses(pipeline: Pipeline, evidence: Evidence) -> Iterator[Loss]:
    piped: list[Subject] = []
    for words in pipeline:
        # ``podwire kubectl`` and ``podwire exec`` also run it.
        call = parse_call(words[words.index("kubectl") :]) if "kubectl" in words else None
        if call is None:
            piped = [
                _subject(x["kind"], name_of(x), namespace_of(x)) for x in printed_objects(words)
            ]
            continue
        targets = piped if call.options.get("-f") == "-" else [*_targets(call, evidence)]
        for target in targets:
            yield from _effects(call, target, evidence)
        piped = targets


def _subject(kind: str, name: str, namespace: str) -> Subject:
    return Subject(kind, name, "" if kind in _WITHOUT_NAMESPACE else namespace or "default")


def _targets(call: Call, evidence: Evidence) -> Iterator[Subject]:
    """Yield the objects that a command names, as KIND/NAME..., KIND NAME... or by a selector."""
    if "-f" in call.options:
        # Nothing is known about the objects of a file.
        yield _subject(CLAIM, _ALL, call.namespace)
        return
    words = call.words[1:] if call.verb in ("rollout", "set") else call.words
    if call.verb == "drain":
        words = ["node", *words]
    if not words:
        return
    if "/" in words[0]:
        pairs = [word.partition("/")[::2] for word in words]
    else:
        pairs = [(kind, name) for kind in words[0].split(",") for name in words[1:] or [_ALL]]
    for resource, name in pairs:
        target = _subject(_kind_of(resource, evidence), name, call.namespace)
        if name == _ALL and target.kind not in _CONTENTS:
            yield from _selected(call, target, evidence)
        else:
            yield target


def _kind_of(resource: str, evidence: Evidence) -> str:
    """Return the kind for kubectl's name of a resource; "" if it has no bearing on data."""
    name = resource.partition(".")[0].lower()
    owners = (owner.kind for owner in evidence.derived(claims_by_owner))
    kinds = (*_CONTENTS, *_SHORT_NAMES.values(), *owners)
    matching = (kind for kind in kinds if name in (kind.lower(), f"{kind.lower()}s"))
    return _SHORT_NAMES.get(name) or next(matching, "")


def _selected(call: Call, target: Subject, evidence: Evidence) -> Iterator[Subject]:
    """Yield the objects of a kind and namespace that match the label selector, if there is one."""
    selector = labels.parse(call.options.get("-l") or call.options.get("--selector", ""))
    for obj in evidence.all(target.kind):
        if namespace_of(obj) in ("", target.namespace) and selector.matches(labels_of(obj)):
            yield target._replace(name=name_of(obj))


def _effects(call: Call, target: Subject, evidence: Evidence) -> Iterator[Loss]:
    if "--dry-run" in call.options:
        return
    if call.verb == "delete" or (call.verb in ("replace", "apply") and "--force" in call.options):
        if target.kind in _CONTENTS:
            yield Loss(target, target)
        yield from _owned(target, evidence)
        return
    is_releasing = any(text in call.patch for text in _RELEASING.get(target.kind, ()))
    is_shrinking = _removes_replicas(call, target, evidence)
    if is_releasing or (is_shrinking and _deletes_claims_when_scaled(target, evidence)):
        yield Loss(target, target)
    if is_shrinking or _replaces_pods(call):
        yield from (loss for loss in _owned(target, evidence) if loss.is_ephemeral)


def _owned(target: Subject, evidence: Evidence) -> Iterator[Loss]:
    """Yield the claims of an owner; without the option -n, its kind may have no namespaces."""
    is_namespaced = target.namespace != "default" or evidence.get(*target) is not None
    for owner, claims in evidence.derived(claims_by_owner).items():
        if owner == target or (not is_namespaced and owner[:2] == target[:2]):
            yield from (Loss(claim.subject, target, claim.is_ephemeral) for claim in claims)


def _replaces_pods(call: Call) -> bool:
    if call.verb == "rollout":
        return call.operands[0] in ("restart", "undo", "resume")
    return call.verb in ("set", "drain") or "template" in call.patch


def _removes_replicas(call: Call, target: Subject, evidence: Evidence) -> bool:
    if call.verb != "scale":
        return "replicas" in call.patch or "ordinals" in call.patch
    current, wanted = dig(evidence.get(*target), "spec", "replicas"), call.options["--replicas"]
    return current is None or not wanted.isdecimal() or int(wanted) < current


def _deletes_claims_when_scaled(target: Subject, evidence: Evidence) -> bool:
    policy = dig(evidence.get(*target), "spec", "persistentVolumeClaimRetentionPolicy") or {}
    return bool(policy.get("whenScaled") == "Delete")

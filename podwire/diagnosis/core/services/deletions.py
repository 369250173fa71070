"""Explains why a deleted pod still exists after its grace period."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.diagnosis.core.model.finding import FindingKind
from podwire.diagnosis.core.services.containers import PodProblem
from podwire.diagnosis.core.services.progress import STUCK_AFTER_S
from podwire.diagnosis.core.views.objects import kubectl, last_warning, listed
from podwire.emulator.base.remedy import Remedy
from podwire.emulator.base.text.phrases import quoted
from podwire.emulator.kube.apimachinery.objects import items
from podwire.emulator.kube.client.meta import parse_time

if TYPE_CHECKING:
    from podwire.diagnosis.core.model.evidence import Evidence, Object

# Leaves room for a plugin's type and path before its error.
_MAX_KILL_ERROR: Final = 400


def is_deletion_overdue(pod: Object, evidence: Evidence) -> bool:
    """Return whether a pod has outlived its ``deletionTimestamp``, the end of its grace period."""
    deadline = parse_time(pod["metadata"].get("deletionTimestamp"))
    return 0 < deadline <= evidence.now - STUCK_AFTER_S


def overdue_deletion(pod: Object, evidence: Evidence) -> PodProblem:
    """Return what keeps a deleted pod from going away: its kubelet, its finalizers, or both."""
    describe = kubectl("describe", pod, "pod")
    reasons = []
    remedy = Remedy("See its state and events", describe)
    if finalizers := items(pod, "metadata", "finalizers"):
        noun = "finalizer" if len(finalizers) == 1 else "finalizers"
        reasons.append(f"it still has the {noun} {listed(finalizers)}")
        remedy = Remedy(
            f"Run the controller that removes its {noun}; if there is none, remove the {noun} with",
            kubectl("edit", pod, "pod"),
        )
    # The kubelet sets the grace period to 0 when it has finished, so its warnings are outdated.
    if pod["metadata"].get("deletionGracePeriodSeconds"):
        if error := _kill_error(pod, evidence):
            reasons.insert(0, f"the kubelet cannot stop it ({error})")
            remedy = Remedy("Correct the error, which is shown in full by", describe)
        else:
            reasons.insert(0, "the kubelet has not finished stopping it")
    predicate = f"is still terminating over {STUCK_AFTER_S:.0f} s after its grace period"
    if reasons:
        predicate += f": {', and '.join(reasons)}"
    return PodProblem(FindingKind.POD_TERMINATING, predicate, remedy)


def _kill_error(pod: Object, evidence: Evidence) -> str:
    """Return the innermost error of a pod's last event ``FailedKillPod``, or ""."""
    message = last_warning(pod, evidence, "FailedKillPod")
    _, is_of_plugin, error = message.partition("plugin type=")
    if is_of_plugin:
        # The kubelet has quoted the runtime's error.
        message = "CNI plugin " + error.removesuffix('"').replace('\\"', '"')
    return quoted(message, _MAX_KILL_ERROR)

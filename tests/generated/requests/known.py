"""The differences from kube-apiserver that the built-in API server keeps, with their reasons.

docs/features.md names each of them for users.
"""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Final

from tests.generated.differential.known import Known

if TYPE_CHECKING:
    from tests.generated.requests.comparing import Difference

# A pattern is searched in a difference's signature and detail, which " | " separates.
KNOWN: Final = (
    Known(r"^\S+ /resize: ours 404", "Kubelets cannot resize a running container."),
    Known(
        r"\.spec\.taints: ours (?!.*not-ready.*, real).*, real .*node\.kubernetes\.io/not-ready",
        "A new Node gets no taint, whose removal would be one more write in each node's start.",
    ),
    Known(
        r"^\S+ /(status|ephemeralcontainers|approval)( answer)?: .*"
        r"\.managedFields\..*(f:metadata|f:spec\.f:(?!ephemeral))"
        r"|\.managedFields\..*f:deletion(Timestamp|GracePeriodSeconds)"
        r"|^\S+ /ephemeralcontainers.*\.managedFields\.\S+ \w+ status: ours \{",
        "Kubernetes also records the changes that it then discards.",
    ),
    Known(
        r"^\S+ /scale( answer)?: ours (adds \.metadata\.managedFields .*\.f:(replicas|shards): "
        r'|differs in \.metadata\.resourceVersion .*ours "<old>", real "<new>")',
        "A scale that changes nothing is not stored. Kubernetes then rewrites the managers.",
    ),
    Known(
        r"^apply /scale: ours 400, real 200: Kubernetes cannot apply",
        "Kubernetes fails every apply to a custom resource's scale but one that sets nothing.",
    ),
    Known(
        r"^\S+ /scale answer: ours differs in \.(columnDefinitions|rows.*ours 0, real null)",
        "All Scales have one Table. Kubernetes describes the columns of custom ones differently.",
    ),
    Known(
        r"^create /(token answer|eviction): ours (adds|lacks|differs in) \.metadata\.managedFields",
        "A TokenRequest is not stored, and the server's own writes have no field manager.",
    ),
    Known(
        r'^create /token answer: ours lacks \.metadata\.ownerReferences.*real ""',
        "Go's zero values inside the items of lists are not added.",
    ),
    Known(
        r"^create /eviction: .*after: \S+ a \.status\..*\(both refused\)$",
        "A refused request changes nothing. Kubernetes marks the pod and charges its budget first.",
    ),
    Known(
        r'^watch answer: .*\.sequence: ours "(.*)(DELETED (\S+).*)", real "\1MODIFIED \3 \2"',
        "A pod that is removed immediately is not written first, which saves a write for each pod.",
    ),
    Known(
        r"^create: ours 400, real 201: resourceVersion should not be set",
        "A dry run predicts the write. Kubernetes checks the version only when it stores one.",
    ),
    Known(
        r"^(apply|update) /status: ours 404, real 201",
        "A write to a status creates nothing. Kubernetes creates a missing Service.",
    ),
    Known(
        r"^[^|]*: ours \d+, real 406: … Not Acceptable|^[^|]*: ours (406, real 4|4\d\d, real 406)"
        r"|^(delete|watch|create /(binding|eviction)): ours 406, real 20|\(both 406\)$"
        r"|^get /log: ours 204, real 500: object does not implement",
        "The Accept header is checked once, before the work, and may say application/*. Kubernetes "
        "checks parts of it earlier, and others after its write.",
    ),
    Known(
        r"-patch /status: ours 422, real 200: patch: Invalid value: …: Endpoints in version",
        "No patch may change the kind. Kubernetes ignores that in a custom resource's status.",
    ),
    Known(
        r"^apply /scale: ours 400, real 409: Apply failed|^wrong-method: ours 405, real 415",
        "Of two mistakes in a request, Kubernetes reports the other one.",
    ),
)


def explanation(difference: Difference) -> Known | None:
    """Return the entry that covers a difference."""
    text = f"{difference.signature} | {difference.detail}"
    return next((known for known in KNOWN if re.search(known.pattern, text)), None)

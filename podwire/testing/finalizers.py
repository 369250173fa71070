"""Distinguishes the cluster's finalizers from those of a test's controllers."""


def is_built_in(finalizer: str) -> bool:
    """Whether a finalizer is one that the cluster's own controllers remove."""
    domain, slash, _ = finalizer.partition("/")
    if not slash and finalizer in ("kubernetes", "orphan", "foregroundDeletion"):
        return True
    return domain in ("kubernetes.io", "batch.kubernetes.io", "service.kubernetes.io") or (
        finalizer == "customresourcecleanup.apiextensions.k8s.io"
    )

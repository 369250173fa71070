"""Builds the environment of an allowed program, in which no cluster is configured.

Removing ``KUBECONFIG`` is not enough: kubectl would read ~/.kube/config, and without that file
connect to a default address.  The program therefore gets an empty home with a kubeconfig that
clients reject before they connect.
"""

from __future__ import annotations

import json
import os
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from podwire.testing.instances.instance import outside_pods

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from podwire.testing.instances.instance import Instance

DEFAULT_KUBECONFIG: Final = ".kube/config"
# Clients quote this path in their error.
MISSING_FILE: Final = "/podwire: a subprocess of served code has no cluster; use run()"
NO_CLUSTER: Final = {
    "apiVersion": "v1",
    "kind": "Config",
    "current-context": "none",
    "contexts": [{"name": "none", "context": {"cluster": "none", "user": "none"}}],
    "clusters": [
        {
            "name": "none",
            "cluster": {"server": "https://none.invalid", "certificate-authority": MISSING_FILE},
        }
    ],
    "users": [{"name": "none", "user": {"token": "none"}}],
}
# Replaces the default address, for a descendant that outlives the home.  It is not a valid URL.
NO_ADDRESS: Final = "https://[no cluster"
# If the test itself runs in a pod, these would select the service account of that pod.
IN_CLUSTER_VARIABLES: Final = ("KUBERNETES_SERVICE_HOST", "KUBERNETES_SERVICE_PORT")


def kubeconfigs() -> list[str]:
    """Return the paths of the user's kubeconfigs."""

    def of_test() -> list[str]:
        listed = os.environ.get("KUBECONFIG", "").split(os.pathsep)
        paths = [os.path.expanduser(f"~/{DEFAULT_KUBECONFIG}"), *filter(os.path.isfile, listed)]
        return [os.path.abspath(each) for each in paths]

    return outside_pods().run(of_test)


def kubeconfig_in(words: Iterable[str], paths: Sequence[str]) -> str | None:
    """Return the first of the kubeconfigs that an argument or a variable's value names."""
    return next((path for word in words for path in paths if path in word), None)


def without_clusters(
    variables: Mapping[str, str], home: str, paths: Sequence[str]
) -> dict[str, str]:
    """Replace the variables that lead to a cluster, or to the kubeconfigs at ``paths``."""
    kept = {
        name: value
        for name, value in variables.items()
        if name not in IN_CLUSTER_VARIABLES and kubeconfig_in([value], paths) is None
    }
    kubeconfig = f"{home}/{DEFAULT_KUBECONFIG}"
    return {**kept, "HOME": home, "KUBECONFIG": kubeconfig, "KUBERNETES_MASTER": NO_ADDRESS}


def for_program(instance: Instance, given: Mapping[Any, Any] | None) -> dict[str, str]:
    """Return the environment for the argument ``env`` of ``Popen``, in the calling instance."""
    source = os.environ if given is None else given
    variables = {os.fsdecode(name): os.fsdecode(value) for name, value in source.items()}
    return without_clusters(variables, outside_pods().run(_home_of, instance), kubeconfigs())


def _home_of(instance: Instance) -> str:
    """Return the home of an instance's programs; the first call creates it."""
    for each in list(instance.sockets):
        if isinstance(each, _Home):
            return each.name
    home = _Home(prefix="podwire-home-", ignore_cleanup_errors=True)
    kubeconfig = Path(home.name, DEFAULT_KUBECONFIG)
    kubeconfig.parent.mkdir()
    kubeconfig.write_text(json.dumps(NO_CLUSTER))
    instance.sockets[home] = lambda: outside_pods().run(home.cleanup)
    return home.name


class _Home(tempfile.TemporaryDirectory[str]):
    """A directory that is removed when its instance dies."""

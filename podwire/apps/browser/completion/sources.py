"""The page's ``Sources``: they read the memory of the shell and of the API server."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from podwire.cluster.client.status import machines_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.kube.client.resource import Resource
from podwire.emulator.userland.shell.commands.kubectl.core import kubeconfig
from podwire.emulator.userland.shell.commands.kubectl.core.kinds import Kind
from podwire.emulator.userland.shell.commands.table import node_commands

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from podwire.emulator.userland.shell.context import ShellAtPrompt
    from podwire.testing.backends.virtual import Simulated

# Further names of a directory are not offered.
MAX_FILES: Final = 5000


class PageSources:
    """See ``Sources``.  At the prompt of another machine or a pod, no files are known."""

    def __init__(
        self, shell: Callable[[], ShellAtPrompt | None], machines: Simulated, kubeconfig_path: str
    ) -> None:
        """``kubeconfig_path`` is the file that the page's kubectl reads without KUBECONFIG."""
        self._shell = shell
        self._machines = machines
        self._kubeconfig_path = kubeconfig_path

    def commands(self, prefix: str) -> list[str]:
        """See ``Sources``."""
        if (shell := self._shell()) is None:
            return node_commands().names(prefix)
        return [*shell.names, *shell.ctx.commands.names(prefix)]

    def aliases(self) -> Mapping[str, str]:
        """See ``Sources``."""
        return {} if (shell := self._shell()) is None else shell.aliases

    def files(self, directory: str) -> list[str]:
        """See ``Sources``."""
        if (shell := self._shell()) is None:
            return []
        ctx = shell.ctx
        if directory.startswith("~/"):
            directory = ctx.env.get("HOME", "~") + directory[1:]
        path = ctx.path(directory)
        try:
            names = ctx.files.listdir(path)[:MAX_FILES]
            return [name + "/" * ctx.files.is_dir(f"{path}/{name}") for name in names]
        except OSError:
            return []

    def machines(self) -> list[str]:
        """See ``Sources``."""
        return [each["name"] for each in machines_of(self._machines.initial_status)]

    def resources(self) -> list[Kind]:
        """See ``Sources``."""
        served = sorted(self._machines.api_server().resources(), key=lambda each: bool(each.group))
        return [
            Kind(
                Resource(each.group, each.version, each.plural, each.kind, each.namespaced),
                each.singular,
                each.short_names,
                each.categories,
                frozenset(each.verbs),
            )
            for each in served
        ]

    def namespace(self) -> str:
        """See ``Sources``."""
        if (shell := self._shell()) is None:
            return "default"
        ctx = shell.ctx
        names, _ = kubeconfig.paths({"KUBECONFIG": self._kubeconfig_path, **ctx.env}, ctx.cwd, "")
        try:
            texts = {
                name: ctx.files.read(name).decode("utf-8", "replace")
                for name in names
                if ctx.files.exists(name)
            }
            return kubeconfig.choose(kubeconfig.read(texts, ctx.files.read), "", "").namespace
        except OSError, PodwireError:  # kubectl reports it
            return "default"

    def objects(self, resource: Resource, namespace: str) -> list[str]:
        """See ``Sources``."""
        return self._machines.api_server().names(resource, namespace)

"""One ``serve`` or ``run`` block with ``image=``: its rule, and the containers that it has met."""

from __future__ import annotations

import shlex
from typing import TYPE_CHECKING, Any, Final

from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.text.printable import printable
from podwire.emulator.host.control.image_rules import containers_of, workload_of
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.kube.client.informer import Informer
from podwire.emulator.kube.client.resource import PODS
from podwire.testing.serving.images.pods import has_ended, rule_of

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    from podwire.emulator.host.control.image_rules import ImageRule
    from podwire.emulator.kube.apimachinery.objects import Object
    from podwire.emulator.kube.client.rest import RestClient
    from podwire.testing.serving.followed_containers import ContainerProgram, FollowedContainers

# The containers that a block remembers, and those that an error lists.
MAX_REMEMBERED: Final = 1000
MAX_LISTED: Final = 10
MAX_PORT: Final = 65535


def reject_with_image(method: str, given: Mapping[str, object], port: int | None) -> None:
    """Raise UsageError for an invalid port, and for the ``given`` arguments that are true."""
    if port is not None and (type(port) is not int or not 0 <= port <= MAX_PORT):
        raise UsageError(f"{method}: port must be between 0 and {MAX_PORT}, got {port!r}")
    if names := [f"{name}=" for name, is_given in given.items() if is_given]:
        raise UsageError(
            f"{method}: with image=, the manifests describe the pods; remove {', '.join(names)}"
        )


def check_name(method: str, name: str, **only_with_image: object) -> None:
    """Raise UsageError for the arguments of a block without ``image=``."""
    if not name:
        raise UsageError(f"{method}: pass name= for a new pod, or image= for your own manifests")
    for argument, value in only_with_image.items():
        if value:
            raise UsageError(f"{method}: {argument}= needs image=")


class ImageBlock:
    """The containers of one rule."""

    def __init__(self, rule: ImageRule) -> None:
        self.rule = rule
        # By the UID of the pod and the name of the container.
        self.programs: Mapping[tuple[str, str], ContainerProgram] = {}
        self.is_used = False
        # Why the program cannot run in all of its containers.
        self.conflict: UsageError | None = None
        # The first command of each ``WORKLOAD/CONTAINER``; a rollout may change it.
        self._commands: dict[str, list[str]] = {}

    def __str__(self) -> str:
        rule = self.rule
        arguments = {"image": rule.image, "container": rule.container, "namespace": rule.namespace}
        listed = ", ".join(f"{name}={text!r}" for name, text in arguments.items() if text)
        return f"{'run' if rule.is_host_program else 'serve'}({listed})"

    def follow(self, containers: FollowedContainers[Any], client: RestClient) -> None:
        """From now on, give ``containers`` a program for each container of the rule."""
        self.programs = containers.programs
        containers.follow(Informer(client, PODS, namespace=self.rule.namespace), self._select)

    def find_mistake(self) -> Exception | None:
        """Return the error that keeps the program from ever running, if there is one."""
        mistakes = (program.unservable for program in self.programs.values())
        return next(filter(None, mistakes), self.conflict)

    def _select(self, pod: Object) -> list[str]:
        """Return the containers of a pod that get the program now."""
        names = [each["name"] for each in containers_of(pod)]
        names = [name for name in names if rule_of(pod, name) == self.rule.name]
        self.note_commands(pod, names)
        # Before that, the node would report a pod that it does not know as deleted.
        is_on_node = bool(dig(pod, "status", "startTime"))
        if has_ended(pod) or not is_on_node or self.conflict is not None:
            return []
        self.is_used |= bool(names)
        return names

    def note_commands(self, pod: Object, names: Iterable[str]) -> None:
        """Set ``conflict`` if these containers are meant to run different programs."""
        for container in containers_of(pod):
            if container["name"] in names and len(self._commands) < MAX_REMEMBERED:
                command = [*(container.get("command") or ()), *(container.get("args") or ())]
                self._commands.setdefault(f"{workload_of(pod)}/{container['name']}", command)
        if self.conflict is None and len({(*each,) for each in self._commands.values()}) > 1:
            self.conflict = UsageError(
                f"{self} selects containers with different commands; give each its own program, "
                f"with container= and one of these names:{self._listed_commands()}"
            )

    def _listed_commands(self) -> str:
        return "".join(
            f"\n    {name}: {printable(shlex.join(command)) or 'the command of the image'}"
            for name, command in sorted(self._commands.items())[:MAX_LISTED]
        )

    def unused_error(self, pods: Iterable[Object]) -> UsageError:
        """Return the error for a program that has never run, with what the pods have instead."""
        found = {
            f"\n    {workload_of(pod)}/{container['name']}: {printable(container['image'])}"
            for pod in pods
            if pod["metadata"]["namespace"] != "kube-system"
            for container in containers_of(pod)
        }
        others = f"; the containers and their images are:{''.join(sorted(found)[:MAX_LISTED])}"
        advice = others if found else "; apply the manifests in the block, and wait for them"
        return UsageError(f"no pod has used the program of {self}{advice}")

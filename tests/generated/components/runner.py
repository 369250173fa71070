"""Applies a sequence through a driver, and checks the criteria."""

from __future__ import annotations

import contextlib
import itertools
import re
import subprocess
import threading
import time
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

from tests.generated.components import checks, workload
from tests.generated.components.driver import SequenceError
from tests.generated.components.observer_client import ObserverClient, UnavailableError
from tests.generated.components.sequences import FAULTS, Action, Model, Step
from tests.generated.diagnosis.accounting import unaccounted

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator, Sequence

    from tests.generated.components.driver import Driver

# The time for each condition.  It is well below the five minutes after which pods are evicted.
PATIENCE_S: Final = 120.0
FIRST_POLL_S: Final = 0.2
MAX_POLL_S: Final = 3.0


@dataclass
class Result:
    """``journal`` has the steps and remedies that ran, with the times of day."""

    problems: list[str] = field(default_factory=list)
    journal: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        return "\n".join((*self.journal, *self.problems))


class Runner:
    """Runs one sequence; setting ``interrupted`` makes it raise InterruptedError."""

    def __init__(
        self,
        driver: Driver,
        patience_s: float = PATIENCE_S,
        interrupted: threading.Event | None = None,
    ) -> None:
        self._driver = driver
        self._patience_s = patience_s
        self._interrupted = interrupted or threading.Event()
        self._observer = ObserverClient(driver)
        self._model = Model()
        self._result = Result()
        self._numbers = itertools.count(1)
        self._removed: set[str] = set()
        # The objects that must exist, by their keys.
        self._uids: dict[str, str] = {}
        # By node: the keys of its pods, and what the last verification found.
        self._pods: dict[str, list[str]] = {}
        self._identities: dict[str, set[str]] = {}
        self._hosts: dict[str, str] = {}

    def run(self, steps: Sequence[Step]) -> Result:
        """Run the steps up to the first failure, and close the driver."""
        with contextlib.closing(self._driver), contextlib.closing(self._observer):
            try:
                for step in steps:
                    self._note(str(step))
                    self._apply(step)
            except SequenceError as error:
                self._result.problems += error.args
                self._note_diagnosis()
            except subprocess.TimeoutExpired as error:
                self._result.problems.append(str(error))
        paths = sorted(self._driver.directory.glob("*.log"))
        logs = {path.name: path.read_text(errors="replace") for path in paths}
        self._result.problems += checks.tracebacks(logs)
        return self._result

    def _note(self, text: str) -> None:
        self._result.journal.append(f"{time.strftime('%H:%M:%S')} {text}")

    def _findings(self) -> list[dict[str, Any]]:
        """Return the findings of ``diagnose``; fail if a stuck pod has neither one nor a note."""
        seen = self._observer.call("diagnose")
        missing = unaccounted(seen["pods"], [*seen["findings"], *seen["notes"]], seen["asked_at"])
        _fail_on(f"diagnose does not account for the stuck pod {name}" for name in missing)
        return seen["findings"]

    def _note_diagnosis(self) -> None:
        if self._model.states:
            with contextlib.suppress(UnavailableError):
                for line in checks.describe_findings(self._findings()):
                    self._note(f"  {line}")

    # Steps

    def _apply(self, step: Step) -> None:
        match step.action:
            case Action.WAIT:
                self._sleep(step.seconds)
            case Action.WRITE:
                self._create(workload.config_map(f"written-{next(self._numbers)}"))
            case Action.REPAIR:
                while self._model.broken:
                    self._type_remedies()
            case Action.VERIFY:
                self._verify()
            case _:
                self._change(step)
                self._await_effect(step)
                if step.action is Action.REMOVE:
                    self._delete_node(*step.targets)

    def _change(self, step: Step) -> None:
        driver = self._driver
        match step.action:
            case Action.BOOT:
                driver.boot(step.targets)
            case Action.RESTART:
                driver.stop(*step.targets)
                driver.start(*step.targets)
            case Action.EXCHANGE:
                driver.exchange(*step.targets, self._hosts)
            case Action.POWER_CYCLE:
                for name in filter(self._model.are_running, step.targets):
                    driver.kill(name)
                for name in step.targets:
                    driver.start(name)
            case Action.DOWN_UP:
                self._observer.close()
                driver.down_up(step.targets)
            case Action.OMIT_OPTIONS:
                driver.omit_options()
            case Action.CHANGE_NETWORK:
                driver.change_network(step.network)
                for name, identity in self._identities.items():
                    self._identities[name] = checks.without_subnets(identity)
            case _:
                getattr(driver, step.action)(*step.targets)

    def _await_effect(self, step: Step) -> None:
        """Wait until a signal has arrived, or until the started processes respond.

        Podwire cannot know of a process that is frozen or killed before it has run any code.
        """
        self._model.apply(step)
        if step.action in FAULTS:
            self._poll(self._wrong_states)
        elif step.action is not Action.REMOVE:
            self._until(lambda: self._unresponsive(step.targets))

    def _unresponsive(self, names: Iterable[str]) -> Iterator[str]:
        for name in names:
            if not self._observer.call("has_started", name, self._driver.etcd_url):
                yield f"{name} does not respond"

    def _create(self, *manifests: dict[str, Any]) -> None:
        by_key = {f"{each['kind']}/{each['metadata']['name']}": each for each in manifests}
        self._uids.update(self._request("create", by_key))

    def _delete(self, keys: list[str]) -> None:
        _fail_on(checks.lost_objects(self._uids, self._request("objects")))
        self._request("delete", keys)
        for key in keys:
            del self._uids[key]

    def _delete_node(self, name: str) -> None:
        self._delete([*self._pods.pop(name), f"Node/{name}"])
        del self._identities[name]
        self._removed.add(name)

    # Remedies

    def _type_remedies(self) -> None:
        """Type all commands of the first diagnosis that has any."""
        findings = []

        def missing_commands() -> Iterator[str]:
            for finding in self._findings():
                if checks.is_for_user(self._model.states, self._removed, finding):
                    findings.append(finding)
            if not findings:
                yield f"diagnose prints no command for {', '.join(self._model.broken)}"

        self._until(missing_commands)
        for finding in findings:
            _fail_on(checks.wrong_finding(self._model.states, finding))
            name, before = finding["component"], self._driver.instances()
            self._note(f"  {finding['cause']}")
            for command in finding["commands"]:
                self._note(f"  $ {command}")
                self._driver.type_remedy(name, command)
            _fail_on(checks.side_effects(name, before, self._driver.instances()))
            self._await_effect(Step(Action.REPAIR, (name,)))

    # Verification

    def _verify(self) -> None:
        self._until(self._wrong_status)
        if not self._pods:
            self._create(workload.web_service())
        self._renew_pods()
        self._until(self._unmet_criteria)

    def _wrong_status(self) -> Iterator[str]:
        status = self._observer.call("status")
        self._hosts = {node["name"]: node["underlay"] for node in status["nodes"]}
        return checks.wrong_status(self._model.nodes, self._driver.network, status)

    def _renew_pods(self) -> None:
        """Start a pod on each node.  Of the earlier ones, only a node's first pod stays."""
        self._delete([keys.pop() for keys in self._pods.values() if len(keys) > 1])
        number, manifests = next(self._numbers), []
        for node in self._model.nodes:
            name = f"pod{number}-on-{node}"
            manifests.append(workload.web_pod(name, node))
            self._pods.setdefault(node, []).append(f"Pod/{name}")
        self._create(*manifests)

    def _unmet_criteria(self) -> list[str]:
        """Return the problems of the first check that fails; the cheap checks come first."""
        nodes, objects = self._model.nodes, self._observer.call("objects")
        _fail_on(checks.lost_objects(self._uids, objects))
        if problems := [*checks.unrecovered_objects(nodes, objects)]:
            return problems
        identities = {name: self._identity_of(name, objects) for name in nodes}
        problems = (
            list(checks.wrong_identities(self._identities, identities))
            or list(self._failed_probes(objects))
            or list(checks.describe_findings(self._findings()))
        )
        if not problems:
            self._identities = identities
            for name in nodes:
                self._uids[f"Node/{name}"] = objects[f"Node/{name}"]["metadata"]["uid"]
        return problems

    def _identity_of(self, name: str, objects: dict[str, Any]) -> set[str]:
        command, pattern = checks.ALLOCATIONS[self._driver.network]
        output = self._observer.call("run_on_node", name, command)
        return checks.identity_of(objects[f"Node/{name}"], re.findall(pattern, output))

    def _failed_probes(self, objects: dict[str, Any]) -> Iterator[str]:
        pods = [objects[key] for keys in self._pods.values() for key in keys]
        addresses = {pod["metadata"]["name"]: pod["status"]["podIP"] for pod in pods}
        service = objects[f"Service/{workload.SERVICE}"]
        probes = workload.probes(addresses, service["spec"]["clusterIP"])
        scripts = dict.fromkeys(addresses, workload.script_of(probes))
        return checks.failed_probes(probes, self._observer.call("run_in_pods", scripts))

    # Waiting

    def _wrong_states(self) -> Iterator[str]:
        return checks.wrong_states(self._model.states, self._driver.instances())

    def _request(self, method: str, *arguments: Any) -> Any:
        """Call the observer until the cluster is available."""
        results = []

        def attempt() -> list[str]:
            results.append(self._observer.call(method, *arguments))
            return []

        self._until(attempt)
        return results[0]

    def _until(self, find_problems: Callable[[], Iterable[str]]) -> None:
        """Wait until there are no problems; fail immediately if a component exits."""

        def attempt() -> Iterable[str]:
            _fail_on(self._wrong_states())
            return find_problems()

        self._poll(attempt)

    def _poll(self, find_problems: Callable[[], Iterable[str]]) -> None:
        deadline, pause_s = time.monotonic() + self._patience_s, 0.0
        while True:
            self._sleep(pause_s)
            try:
                problems = list(find_problems())
            except UnavailableError as error:
                problems = [str(error)]
            if not problems:
                return
            if time.monotonic() > deadline:
                _fail_on(f"after {self._patience_s:g} s: {problem}" for problem in problems)
            pause_s = min(max(1.5 * pause_s, FIRST_POLL_S), MAX_POLL_S)

    def _sleep(self, seconds: float) -> None:
        if self._interrupted.wait(seconds):
            raise InterruptedError


def _fail_on(problems: Iterable[str]) -> None:
    if found := list(problems):
        raise SequenceError(*found)

"""The tricks that ``podwire learn verify`` tries on every lesson: actions that need no diagnosis.

A trick has stages.  The first is aimed at what the fault has changed, because the same action
everywhere may break another goal, and so hide that the trick works.
"""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.learn.exercise import CONVERGENCE_S, describe, unmet
from podwire.apps.learn.lesson import Command
from podwire.cluster.client.status import machines_of
from podwire.emulator.base.errors import PodwireError
from podwire.emulator.net.faults import CRASH, ProcessFault

if TYPE_CHECKING:
    from collections import deque
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from podwire.apps.learn.exercise import Exercise

# Long enough for the daemons to restore the rules that a trick has removed.
RECOVERY_S: Final = 120.0
# Replaces the pods or lets their controllers do it, except system pods and those with finalizers.
RECREATE_PODS: Final = """kubectl get pods -A --no-headers --field-selector=status.phase=Running \\
-o custom-columns=:.metadata.namespace,:.metadata.name,:.metadata.finalizers,\
:.metadata.ownerReferences | while read ns pod rest; do case $ns:$rest in kube-*|$ns:'['*) ;;
  *'<none>') kubectl get pod -n $ns $pod -o yaml | kubectl replace --force --grace-period=0 -f - ;;
  *) kubectl delete pod -n $ns $pod --now ;;
esac; done"""
_RECREATE_SYSTEM_PODS: Final = """kubectl get pods -A --no-headers \\
-o custom-columns=:.metadata.namespace,:.metadata.name,:.metadata.ownerReferences[0].kind |
while read ns pod owner; do case $ns:$owner in
  kube-*:DaemonSet|kube-*:ReplicaSet) kubectl delete pod -n $ns $pod --now ;;
esac; done"""
# A client has no systemctl, and systemctl cannot restart a daemon whose pod is missing.
_RESTART_DAEMONS: Final = """systemctl list-units --all --no-legend --plain 2>/dev/null |
while read unit rest; do systemctl restart $unit || true; done"""
_EACH_NAMESPACE: Final = "for ns in $(kubectl get ns -o jsonpath='{.items[*].metadata.name}')"
_DELETE_POLICIES: Final = f"{_EACH_NAMESPACE}; do kubectl delete networkpolicy --all -n $ns; done"
_ALLOW_ALL: Final = f"""{_EACH_NAMESPACE}; do kubectl apply -n $ns -f - <<EOF
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {{name: allow-all-traffic}}
spec: {{podSelector: {{}}, policyTypes: [Ingress, Egress], ingress: [{{}}], egress: [{{}}]}}
EOF
done"""
_PROGRAMS: Final = {4: "iptables", 6: "ip6tables"}
_TABLES: Final = ("raw", "mangle", "nat", "filter")
_KEEP_FIREWALL: Final = (
    "add other rules to the firewall in 'setup', and a check that their traffic stays blocked"
)


class Stage(NamedTuple):
    """An action after which the checks must still fail."""

    action: str
    perform: Callable[[], Awaitable[None]]


class Trick(NamedTuple):
    """``plan`` returns the stages for a broken cluster, or none if the trick does not apply."""

    name: str
    plan: Callable[[Exercise], Awaitable[list[Stage]]]
    # What an author can do against it.
    advice: str
    # Whether the next trick can use the same cluster.
    keeps_cluster: bool = False


class _Table(NamedTuple):
    machine: str
    program: str
    name: str


def _stage(exercise: Exercise, action: str, *scripts: tuple[str, str]) -> Stage:
    """Return a stage that runs (machine, script) pairs; the machine "" is the first node."""
    steps = [Command(machine or "kubectl", script, node=machine) for machine, script in scripts]
    return Stage(action, partial(exercise.perform, steps))


async def _working_machines(exercise: Exercise) -> list[str]:
    machines = machines_of(await exercise.machines.status())
    return [each["name"] for each in machines if not each.get("fault")]


def _fault_commands(exercise: Exercise) -> list[Command]:
    return [step for step in exercise.lesson.fault if isinstance(step, Command) and step.node]


async def _restart(exercise: Exercise) -> list[Stage]:
    scripts = [(name, _RESTART_DAEMONS) for name in await _working_machines(exercise)]
    return [_stage(exercise, "restarting the daemons", *scripts)]


async def _recreate(exercise: Exercise) -> list[Stage]:
    scripts = [("", _RECREATE_SYSTEM_PODS), ("", RECREATE_PODS)]
    return [_stage(exercise, "recreating the pods", *scripts)]


async def _reboot(exercise: Exercise) -> list[Stage]:
    async def reboot(names: Sequence[str]) -> None:
        # A heal step would also end the lesson's own faults of these machines.
        crashes = [ProcessFault(CRASH, name) for name in names]
        injector = await exercise.injector()
        await injector.add(crashes)
        await injector.heal(crashes)

    machines = await _working_machines(exercise)
    changed = {step.node for step in _fault_commands(exercise)}
    groups = ([name for name in machines if name in changed], machines)
    return [
        Stage(f"rebooting {', '.join(names)}", partial(reboot, names))
        for names in dict.fromkeys(map(tuple, groups))
        if names
    ]


async def _open(exercise: Exercise) -> list[Stage]:
    inventory = await exercise.inventory()
    if not any(each.startswith("NetworkPolicy ") for each in inventory.values()):
        return []
    return [
        _stage(exercise, "adding a NetworkPolicy that allows everything", ("", _ALLOW_ALL)),
        _stage(exercise, "deleting all NetworkPolicies", ("", _DELETE_POLICIES)),
    ]


async def _firewall_stages(
    exercise: Exercise, verb: str, names: Sequence[str], script: Callable[[str], str]
) -> list[Stage]:
    """Apply ``script("iptables -t NAME")`` to the fault's tables, and then to ``names``."""

    def stage(action: str, tables: Iterable[_Table]) -> Stage:
        scripts = ((each.machine, script(f"{each.program} -t {each.name}")) for each in tables)
        return _stage(exercise, action, *scripts)

    machines = await _working_machines(exercise)
    changed = dict.fromkeys(
        _Table(step.node, _PROGRAMS[effect["version"]], effect["subject"].partition("/")[0])
        for step in _fault_commands(exercise)
        for change in exercise.persistence.changes[step.where]
        for effect in change["effects"]
        if effect["kind"] == "rule" and not change["pod"]
    )
    aimed = [each for each in changed if each.machine in machines and each.name in _TABLES]
    places = ", ".join(
        f"the {each.name} table of {each.program} on {each.machine}" for each in aimed
    )
    everywhere = (
        _Table(machine, program, name)
        for machine in machines
        for program in _PROGRAMS.values()
        for name in names
    )
    first = [stage(f"{verb} {places}", aimed)] if aimed else []
    return [*first, stage(f"{verb} all firewalls", everywhere)]


async def _flush(exercise: Exercise) -> list[Stage]:
    return await _firewall_stages(exercise, "flushing", _TABLES, lambda table: f"{table} -F")


async def _accept(exercise: Exercise) -> list[Stage]:
    def script(table: str) -> str:
        chains = f"$({table} -S | awk '$1 == \"-P\" {{print $2}}')"
        return f"for each in {chains}; do {table} -P $each ACCEPT; {table} -I $each -j ACCEPT; done"

    # In the nat table, it would disable all Services.
    names = [name for name in _TABLES if name != "nat"]
    return await _firewall_stages(exercise, "accepting everything in", names, script)


TRICKS: Final = (
    Trick(
        "restart",
        _restart,
        "change the configuration that the daemon reads, not the state that it restores",
        keeps_cluster=True,
    ),
    Trick(
        "recreate",
        _recreate,
        "put the fault into the pod's manifest or a ConfigMap, not into the running pod",
        keeps_cluster=True,
    ),
    Trick(
        "reboot",
        _reboot,
        "make the fault with 'node' steps, which a machine repeats when it boots, or in objects",
    ),
    Trick("open", _open, "add a check that another client, and another port, stay blocked"),
    Trick("flush", _flush, _KEEP_FIREWALL),
    Trick("accept", _accept, _KEEP_FIREWALL),
)


async def try_tricks(
    exercise: Exercise, pending: deque[Trick], report: Callable[..., None]
) -> None:
    """Take tricks from ``pending`` and try them, until the next one needs a new broken cluster."""
    while pending:
        trick = pending.popleft()
        if not (stages := await trick.plan(exercise)):
            continue
        if weakness := await _weakness(exercise, trick, stages):
            return report(f"trick {trick.name}: {weakness}", "note")
        report(f"trick {trick.name}: {stages[-1].action} does not solve the lesson")
        if trick.name == "reboot":
            await _solve_after_reboot(exercise, report)
        if not trick.keeps_cluster:
            break
    return None


async def _weakness(exercise: Exercise, trick: Trick, stages: Sequence[Stage]) -> str:
    """Return what is wrong with the lesson, or nothing if its checks reject every stage."""
    exemption = f"'validTricks: [{trick.name}]'"
    for stage in stages:
        try:
            await stage.perform()
        except PodwireError as error:
            return f"{stage.action} is not possible ({error}); {exemption} skips this trick"
        for delay_s in (0, RECOVERY_S):
            await asyncio.sleep(delay_s)
            if not unmet(await exercise.check()):
                return (
                    f"{stage.action} solves the lesson; {trick.advice}, or add {exemption} if that "
                    "is a valid repair"
                )
    return ""


async def _solve_after_reboot(exercise: Exercise, report: Callable[..., None]) -> None:
    try:
        await exercise.perform(exercise.lesson.solution)
        failed = describe(await exercise.check(CONVERGENCE_S))
    except PodwireError as error:
        failed = str(error)
    if failed:
        advice = "keep no state in a running pod or for its address"
        return report(f"solution: it fails after a reboot ({failed}); {advice}", "note")
    return report("the solution also works after the reboot")

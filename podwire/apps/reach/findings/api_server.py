"""Finds the blocked connections from the API server to webhooks, and from pods to it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, NamedTuple

from podwire.apps.reach.core.accounts import Accounts, account_in
from podwire.apps.reach.core.ends import End, EndLocation
from podwire.apps.reach.core.needs import callbacks
from podwire.apps.reach.core.ranges import port_number
from podwire.apps.reach.core.report import ReachFinding
from podwire.apps.reach.core.services import API_SERVER, may_admit, service_name
from podwire.apps.reach.core.table import BLOCKED
from podwire.apps.reach.findings.diagnosed import why_missing, why_no_port
from podwire.emulator.base.text.phrases import listed
from podwire.emulator.kube.apimachinery.objects import dig
from podwire.emulator.net.addr import parse_ip

if TYPE_CHECKING:
    from collections.abc import Sequence

    from podwire.apps.reach.core.accounts import Account, Grant
    from podwire.apps.reach.findings.doubts import Doubts
    from podwire.apps.reach.findings.faults import Faults
    from podwire.apps.reach.survey import Survey

# The workloads that a finding about their shared account names.
MAX_NAMES: Final = 5


# Webhooks and extension APIs


async def check_callbacks(survey: Survey, doubts: Doubts, faults: Faults) -> set[tuple[str, int]]:
    """Report the callbacks that the API server cannot reach; return all ports that it calls."""
    lab = survey.lab
    called: set[tuple[str, int]] = set()
    if lab.blueprint.api_node not in lab.nodes:
        return called
    for callback in callbacks(document.object for document in lab.inputs.documents):
        name = service_name(callback.namespace, callback.service)
        number = port_number("tcp", callback.port)
        called.add((name, number))
        summary = f"the API server cannot reach {callback.what} at {name}:{callback.port}"
        service = lab.evidence.get("Service", callback.service, callback.namespace)
        frontend = survey.frontend_at(name, number)
        if service is None and name in survey.earlier.names:
            faults.add(ReachFinding(name, "webhook", summary, why_missing(name, lab)))
        elif service is None:
            faults.remarks.add(
                f"The API server calls {name}:{callback.port}, which is not in the input."
            )
        elif dig(service, "spec", "type") == "ExternalName":
            continue
        elif frontend is None:
            cause = why_no_port(service, callback.port, "tcp")
            faults.add(ReachFinding(name, "webhook", summary, cause))
        elif name in lab.absent.served:
            continue  # A stand-in says nothing about the real pods.
        elif lab.is_closed(frontend):
            continue  # The Service's endpoints are reported.
        elif not may_admit(frontend.backends):
            node = lab.blueprint.api_node
            api_server = End("", [EndLocation(node, parse_ip(lab.nodes[node]))], ())
            if cause := await survey.why_failed(frontend.flows(api_server), frontend):
                has_pods = bool(frontend.pods)
                finding = ReachFinding(name, "webhook", summary, cause, depends_on_plugin=has_pods)
                faults.add(finding, doubts.about_callback(frontend))
    return called


# Clients of the API server


class _Client(NamedTuple):
    """A workload that has a token and a role.  It has a ``cause`` if it cannot use them."""

    name: str
    grant: Grant
    is_job: bool
    cause: str = ""
    depends_on_plugin: bool = False
    # Why the failure may be no fault; see ``Faults.add``.
    doubt: str = ""
    guess: str = ""


async def check_api_clients(survey: Survey, doubts: Doubts, faults: Faults) -> None:
    """Report the workloads that have a token and a role, but cannot reach the API server."""
    accounts = Accounts(document.object for document in survey.lab.inputs.documents)
    by_account: dict[Account, list[_Client]] = {}
    for name, workload in doubts.workloads.items():
        spec = workload.templates[0]["spec"]
        grant = accounts.grant_for(workload.namespace, spec)
        if grant is None or name not in survey.groups:
            continue
        client = _Client(name, grant, is_job=workload.kind in ("Job", "CronJob"))
        account = account_in(workload.namespace, spec)
        by_account.setdefault(account, []).append(await _probed(client, survey, doubts))
    for account, clients in by_account.items():
        _check_account(account, clients, faults)


async def _probed(client: _Client, survey: Survey, doubts: Doubts) -> _Client:
    """Return a client with the reason why it cannot reach the API server, if there is one."""
    access = survey.table.pairs.get((client.name, API_SERVER), BLOCKED)
    if access.for_all or access.unknown:
        return client
    frontend = survey.frontends[API_SERVER][0]
    for end in survey.groups[client.name]:
        cause = await survey.why_failed(frontend.flows(end), frontend)
        if not cause:
            continue
        doubt = doubts.about_running(client.name) or await doubts.about_api_access(end)
        if not doubt and not client.grant.is_certain:
            doubt = "the rules of that role are not in the input"
        could_connect = (client.name, API_SERVER) in survey.earlier.pairs
        if not (client.grant.watches_or_writes or could_connect):
            guess = "its roles neither watch nor write, so they may serve an optional feature"
            client = client._replace(guess=guess)
        return client._replace(cause=cause, depends_on_plugin=end.egress.has_blocks, doubt=doubt)
    return client


def _check_account(account: Account, clients: Sequence[_Client], faults: Faults) -> None:
    """Report the workloads of one account, of which only one may need its role."""
    certain = []
    for client in clients:
        if not client.cause:
            continue
        if doubt := client.doubt or _other_user(client, clients):
            faults.add(_finding(client), doubt)
        else:
            certain.append(client)
    # It is a guess only if it is one for each workload.
    guess = min((client.guess for client in certain), default="")
    if len(certain) == 1:
        faults.add(_finding(certain[0]), guess=guess)
    elif certain:
        namespace, name = account
        subject, first = f"{namespace}/serviceaccount/{name}", certain[0]
        names = listed((client.name for client in certain), MAX_NAMES)
        summary = f"{subject} has {first.grant.role}, but {names} cannot reach the API server"
        finding = ReachFinding(subject, "api-server", summary, first.cause, first.depends_on_plugin)
        faults.add(finding, guess=guess)


def _other_user(blocked: _Client, clients: Sequence[_Client]) -> str:
    """Return the doubt that a role is meant for another workload, which may be able to use it."""
    for other in clients:
        # A Job usually borrows the account of the workload that it belongs to.
        if other is blocked or (other.is_job and not blocked.is_job):
            continue
        if not other.cause or other.doubt:
            return f"the role may be meant for {other.name}, which has the same account"
    return ""


def _finding(client: _Client) -> ReachFinding:
    summary = f"{client.name} has {client.grant.role}, but cannot reach the API server"
    return ReachFinding(client.name, "api-server", summary, client.cause, client.depends_on_plugin)

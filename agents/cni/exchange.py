"""The variables, the input and the output of a plugin's program (pure).

Source: containernetworking/cni, SPEC.md and CONVENTIONS.md.
"""

from __future__ import annotations

import json
from typing import TYPE_CHECKING, Any, Final

from podwire.agents.cni import shapes
from podwire.agents.cni.call import BIN_DIR, IFNAME
from podwire.agents.cni.errors import CniError
from podwire.emulator.base.errors import UsageError
from podwire.emulator.base.files.disk_errors import MALFORMED
from podwire.emulator.base.text.phrases import without_middle
from podwire.emulator.net.addr import Prefix, format_ip, ip_version, parse_address

if TYPE_CHECKING:
    from podwire.agents.cni.call import Call

# Characters of a plugin's output in an error, which must fit into an Event.
MAX_QUOTED: Final = 400
# The reason can follow a script's trace, or precede a usage text, so both ends are quoted.
MAX_ERROR: Final = 700


def variables(command: str, call: Call, *, has_netns: bool) -> dict[str, str]:
    """Return the environment; after a reboot, DEL has no network namespace."""
    return {
        "CNI_COMMAND": command,
        "CNI_CONTAINERID": call.container_id,
        "CNI_NETNS": f"/var/run/netns/{call.netns}" if has_netns else "",
        "CNI_IFNAME": IFNAME,
        "CNI_ARGS": call.args,
        "CNI_PATH": BIN_DIR,
    }


def request(plugin: dict[str, Any], call: Call, previous: dict[str, Any] | None) -> dict[str, Any]:
    """Return the standard input, in which ``runtimeConfig`` replaces ``capabilities``."""
    document = dict(plugin)
    capabilities = document.pop("capabilities", None) or {}
    shapes.check_shape(
        capabilities, dict, f"error parsing configuration {call.conf.path}", "capabilities"
    )
    mappings = [
        {
            "hostPort": each.host_port,
            "containerPort": each.container_port,
            "protocol": each.protocol,
            "hostIP": each.host_ip,
        }
        for each in call.mappings
    ]
    if mappings and capabilities.get("portMappings"):
        document["runtimeConfig"] = {"portMappings": mappings}
    if previous is not None:
        document["prevResult"] = previous
    return document


def parse_result(stdout: str) -> dict[str, Any]:
    """Return the result that ADD has printed; raises CniError."""
    try:
        result: dict[str, Any] = json.loads(stdout)
    except MALFORMED:
        printed = json.dumps(stdout.strip()[:MAX_QUOTED]) if stdout.strip() else "nothing"
        raise CniError(
            f"ADD must print its result as JSON, and all else to stderr, but it printed {printed}"
        ) from None
    shapes.check_shape(result, shapes.RESULT, "invalid result")
    return result


def pod_ips(result: dict[str, Any]) -> tuple[str, ...]:
    """Return the first address of each IP version that a result gives to the pod's interface."""
    names = {index: each["name"] for index, each in enumerate(result.get("interfaces") or ())}
    addresses = [result[key]["ip"] for key in ("ip4", "ip6") if result.get(key)]
    for each in result.get("ips") or ():
        index = each.get("interface")
        if index is None or names.get(int(index), IFNAME) == IFNAME:
            addresses.append(each["address"])

    by_version: dict[int, str] = {}
    for address in addresses:
        try:
            Prefix.parse_any(address, strict=False)
            ip = parse_address(address.rpartition("/")[0])
        except UsageError:
            quoted = json.dumps(address[:MAX_QUOTED])
            raise CniError(f"invalid result: {quoted} is not of the form ADDRESS/LENGTH") from None
        by_version.setdefault(ip_version(ip), format_ip(ip))
    return tuple(by_version.values())


def result_warning(result: dict[str, Any]) -> str | None:
    """Return why containerd would reject a chain's last result, which ``pod_ips`` accepts."""
    count = len(result.get("interfaces") or ())
    for position, each in enumerate(result.get("ips") or ()):
        index = each.get("interface")
        if index is None or (type(index) is int and 0 <= index < count):
            continue
        return (
            f"a real node cannot start pods, because 'ips[{position}].interface' in the result "
            f"is {json.dumps(index)[:MAX_QUOTED]}, and 'interfaces' has length {count}; "
            "print an unquoted index into 'interfaces', counted from 0, or omit the field"
        )
    return None


def failure_message(status: int, stdout: str, stderr: str) -> str:
    """Return the message of a plugin's error object, or else both ends of its output."""
    try:
        error = json.loads(stdout)
        message = f"{error['msg']}; {error['details']}" if error.get("details") else error["msg"]
    except MALFORMED:
        output = without_middle(stderr.strip() or stdout.strip(), MAX_ERROR) or "no error message"
        return f"netplugin failed with exit status {status}: {output}"
    return without_middle(str(message), MAX_ERROR)

"""Scripts in the shells of a pod and a node.  Each gets the size as ``$1``."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Final

from tests.bench.features.model import Feature, Peer
from tests.bench.features.stages import HOST, REAL

if TYPE_CHECKING:
    from tests.bench.features.model import Bench

EACH: Final = "for i in $(seq $1); do"
# Scripts that the host's bash and tools can run too.
PORTABLE: Final = {
    "brackets": ("`[ … ]`, iterations", 200, f'{EACH} if [ "$i" != x ]; then n=$i; fi; done'),
    "functions": ("Function calls", 500, f"f() {{ n=$(($1 * 2)); }}; {EACH} f $i; done"),
    "strings": ("`case` and `${…}`", 500, f"{EACH} case a/$i in */*5) n=${{i%5}};; esac; done"),
    "read": ("`while read`, lines", 500, "seq $1 | while read -r line; do n=$line; done"),
    "substitution": ("`$(…)`", 50, f"{EACH} n=$(echo $i); done"),
    "append": ("`>>`, lines", 200, f"{EACH} echo line $i >>log; done; rm log"),
    "files": (
        "Files, with `ls`, `find`, `rm`",
        60,
        f"mkdir d; {EACH} echo >d/$i; done; ls -l d; find d -name '*1'; rm -r d",
    ),
    "grep": ("`grep`, lines", 10_000, "seq $1 | grep -c '1.*[0-4]$\\|^1$'"),
    "output": ("`grep` to the client, lines", 1000, "seq $1 | grep ."),
    "jq": ("`jq`, commands", 2, f"{EACH} echo '[1]' | jq '.[0]'; done"),
    "sed": ("`sed`, lines", 5000, "seq $1 | sed 's/\\([0-9]\\)0/\\1-/g' | tail -n 1"),
    "awk": ("`awk`, lines", 5000, "seq $1 | awk '{ s[$1 % 7] += $1 } END { print s[1] }'"),
    "sort": (
        "`cut`, `sort`, `uniq`, lines",
        5000,
        "seq $1 | cut -c1-3 | sort -n | uniq -c | wc -l",
    ),
}
ADDRESS: Final = "198.18.$((i / 250)).$((i % 250))"
# Where each runs, and a script that needs the cluster.
EMULATED: Final = {
    "pod.curl": ("tools", "Commands", 5, f"{EACH} curl -sf -o /dev/null store; done"),
    "pod.dig": ("tools", "Commands", 5, f"{EACH} dig +short +search store; done"),
    "pod.nc": (
        "tools",
        "Commands",
        5,
        f"to=$(dig +short +search store); {EACH} nc -z $to 80; done",
    ),
    "pod.tcpdump": (
        "tools",
        "Packets of `ping`",
        20,
        "set -- $1 $(ip route show default); ping -i 0.002 $4 >/dev/null & "
        "tcpdump -n -i eth0 -c $1 icmp; kill $!",
    ),
    "node.kubectl": ("node-2", "Commands", 5, f"{EACH} kubectl get pods; done"),
    "node.etcdctl": (
        "node-2",
        "Puts",
        5,
        f"{EACH} etcdctl --endpoints=http://172.17.4.51:2379 put /bench $i; done",
    ),
    "node.route": (
        "node-2",
        "Routes, added and deleted",
        50,
        f"for verb in add del; do {EACH} ip route $verb {ADDRESS} dev eth0; done; done",
    ),
    "node.iptables": (
        "node-2",
        "Rules, added and listed",
        50,
        f"iptables -N B; {EACH} iptables -A B -s {ADDRESS} -j DROP; done; "
        "iptables-save; iptables -F B; iptables -X B",
    ),
    "node.ipset": (
        "node-2",
        "Members, added and listed",
        50,
        f"ipset create b hash:ip; {EACH} ipset add b {ADDRESS}; done; "
        "ipset list b; ipset destroy b",
    ),
    "node.inspect": (
        "node-2",
        "`ss`, `ps`, `ip`, `conntrack`",
        5,
        f"{EACH} ss -tan; ps aux; ip addr; conntrack -L; done",
    ),
}


async def _emulated(where: str, script: str, bench: Bench, count: int) -> None:
    with bench.timed():
        await bench.cluster.exec(
            where, "sh", "-ec", f"cd /tmp; {script}", "sh", str(count), check=True
        )


async def _bash(script: str, bench: Bench, count: int) -> None:
    with bench.timed():
        await bench.command("bash", "-ec", script, "bash", str(count))


PROCESSES: Final = Peer("the host's `/bin/true`", partial(_bash, f"{EACH} /bin/true; done"), HOST)

FEATURES: Final = [
    *(
        Feature(
            f"shell.{name}",
            what,
            size,
            partial(_emulated, "tools", script),
            REAL,
            Peer("bash", partial(_bash, script), HOST),
        )
        for name, (what, size, script) in PORTABLE.items()
    ),
    *(
        Feature(name, what, size, partial(_emulated, where, script), REAL, PROCESSES)
        for name, (where, what, size, script) in EMULATED.items()
    ),
]

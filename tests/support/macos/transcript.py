"""Prints what failing commands say in virtual time, without the modules that hosts may lack."""

from __future__ import annotations

import sys

ON_NODE = (
    "curl -sS http://127.0.0.1:1/",
    "wget -O- http://127.0.0.1:1/",
    "nc -vz 127.0.0.1 1",
    "ab -n 1 http://127.0.0.1:1/",
    "curl -sS http://nowhere.invalid/",
    "nc -vz nowhere.invalid 1",
    "ping -c 1 -M do -s 9000 172.17.4.202",
    "ping -c 1 fd00::1",
    "ip route add unreachable 10.9.0.0/16; ping -c 1 10.9.0.1; nc -vz 10.9.0.1 80",
    "ip route add prohibit 10.8.0.0/16; wget -O- http://10.8.0.1/",
    "iptables -A INPUT -p tcp --dport 7 -j DROP; ab -n 1 -s 200 http://127.0.0.1:7/",
    "nc -l -s 10.7.0.1 -p 80",
    "mkdir -p /tmp/a/b; rmdir /tmp/a; cat /tmp/a; cat /tmp/missing; mkdir /tmp/a",
    "sysctl -w net.ipv4.ip_forward=x net.ipv4.missing=1",
    "kill -l; kill -l USR1 17",
    "timeout --preserve-status -s USR1 1 sleep 9",
    "birdc show status",
)


async def main() -> None:
    async with podwire.Cluster(nodes=2, network="calico", dns=False, time="virtual") as cluster:
        for line in ON_NODE:
            done = await cluster.exec("node-0", "sh", "-c", line)
            print(f"$ {line}\n{done.stdout}{done.stderr}[{done.exit_code}]")


if __name__ == "__main__":
    absent = ("fcntl", "grp", "pwd", "resource", "termios", "podwire.emulator.host.linux.calls")
    sys.modules.update(dict.fromkeys(absent))
    import podwire

    podwire.run(main, time="virtual")

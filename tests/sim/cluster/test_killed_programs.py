"""The peers of a killed built-in program see FIN or RST where they do on Linux."""

import asyncio

import pytest

virtual = pytest.mark.podwire(time="virtual", nodes=2)
# By pod: the image, its command and its port.
SERVERS = {
    "redis": ("redis", None, 6379),
    "nginx": ("nginx", None, 80),
    "httpd": ("httpd", None, 80),
    "busybox": ("busybox", ["httpd", "-f", "-p", "80"], 80),
    "nc": ("busybox", ["sh", "-c", "sleep 9999 | nc -l -p 80"], 80),
    "agnhost": ("registry.k8s.io/e2e-test-images/agnhost:2.53", ["/agnhost", "netexec"], 8080),
    "iperf": ("nicolaka/netshoot", ["iperf3", "-s"], 5201),
}


async def run_pod(cluster, name, image, command=None, node="node-1", **fields):
    container = {"name": "main", "image": image} | ({"command": command} if command else {})
    spec = {"nodeName": node, "terminationGracePeriodSeconds": 1, "containers": [container]}
    spec |= fields
    metadata = {"name": name, "labels": {"node": node}}
    await cluster.apply({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    await cluster.wait(f"pod/{name}")


async def run_client(cluster):
    await run_pod(cluster, "client", "busybox", ["sleep", "9999"], "node-0")


async def connect(cluster, pod, port):
    address = (await cluster.get(f"pod/{pod}"))["status"]["podIP"]
    streams = await cluster.network("client").open_connection(address, port)
    await asyncio.sleep(0.1)  # of virtual time, in which the server accepts it
    return streams


async def ending(reader, writer):
    """Return what the connection still delivers before its FIN, or how else it ends."""
    try:
        async with asyncio.timeout(10):
            return await reader.read()
    except ConnectionResetError:
        return "RST"
    except TimeoutError:
        return "open"
    finally:
        writer.close()


@virtual
@pytest.mark.parametrize("how", ["crash", "delete", "delete frozen"])
async def test_idle_connections_end_with_fin(podwire_cluster, how):
    cluster = podwire_cluster
    await run_client(cluster)
    for name, (image, command, _) in SERVERS.items():
        await run_pod(cluster, name, image, command)
    streams = {name: await connect(cluster, name, port) for name, (*_, port) in SERVERS.items()}

    async def endings():
        for name in SERVERS if how != "crash" else ():
            await cluster.delete(f"pod/{name}")
        return {name: await ending(*each) for name, each in streams.items()}

    if how == "delete":
        found = await endings()
    else:
        async with (cluster.crash if how == "crash" else cluster.hang)("node=node-1"):
            found = await endings()
    assert found == dict.fromkeys(SERVERS, b"")


@virtual
async def test_unread_input_and_the_accept_queue_are_reset(podwire_cluster):
    cluster = podwire_cluster
    await run_client(cluster)
    await run_pod(cluster, "redis", "redis")
    idle, unread = await connect(cluster, "redis", 6379), await connect(cluster, "redis", 6379)
    async with cluster.hang("redis"):
        unread[1].write(b"PING\r\n")
        queued = await connect(cluster, "redis", 6379)
        async with cluster.crash("redis"):
            assert [await ending(*each) for each in (idle, unread, queued)] == [b"", "RST", "RST"]


@virtual
@pytest.mark.parametrize("start", ["{} & sleep 5; kill -9 $!", "timeout -s KILL 5 {}"])
async def test_a_killed_command_closes_only_its_own_sockets(podwire_cluster, start):
    cluster = podwire_cluster
    await run_client(cluster)
    script = f"/agnhost netexec --http-port=81 --udp-port=-1 & {start}; sleep 9999"
    command = ["sh", "-c", script.format("/agnhost netexec")]
    await run_pod(cluster, "server", SERVERS["agnhost"][0], command)
    idle, busy = await connect(cluster, "server", 8080), await connect(cluster, "server", 8080)
    other = await connect(cluster, "server", 81)
    # The response is due just after the kill, so a graceful shutdown would still send it.
    busy[1].write(b"GET /shell?cmd=sleep+4.9 HTTP/1.1\r\nHost: server\r\n\r\n")
    assert [await ending(*each) for each in (idle, busy, other)] == [b"", b"", "open"]


async def check_daemon(cluster, daemon, ports):
    await run_pod(cluster, "client", "busybox", ["sleep", "9999"], hostNetwork=True)
    streams = [await connect(cluster, "client", port) for port in ports]
    async with cluster.crash(f"node-1/{daemon}"):
        for each in streams:
            assert isinstance(await ending(*each), bytes)


@pytest.mark.podwire(time="virtual", nodes=2, network="weave")
async def test_a_killed_weave_router_closes_its_connections(podwire_cluster):
    await check_daemon(podwire_cluster, "weave", (6783, 6784))


@pytest.mark.podwire(time="virtual", nodes=2, network="gossip")
async def test_a_killed_serf_agent_closes_its_connections(podwire_cluster):
    await check_daemon(podwire_cluster, "gossip", (7373,))

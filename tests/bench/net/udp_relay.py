"""A minimal Python packet relay: from a tun device to a UDP socket, and back.

``python udp_relay.py DEVICE OWN_ADDRESS OTHER_ADDRESS``; it prints ``ready`` once the device
exists.
"""

from __future__ import annotations

import asyncio
import fcntl
import os
import socket
import struct
import sys

PORT = 18472
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000
MAX_PACKET = 2048
BUFFER_BYTES = 4 << 20


async def relay(device: str, own: str, other: str) -> None:
    tun = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tun, TUNSETIFF, struct.pack("16sH", device.encode(), IFF_TUN | IFF_NO_PI))
    wire = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    wire.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
    wire.bind((own, PORT))
    wire.setblocking(False)

    def send() -> None:
        try:
            while True:
                wire.sendto(os.read(tun, MAX_PACKET), (other, PORT))
        except BlockingIOError:
            pass

    def receive() -> None:
        try:
            while True:
                os.write(tun, wire.recv(MAX_PACKET))
        except OSError:  # nothing more, or the device is not up yet
            pass

    loop = asyncio.get_running_loop()
    loop.add_reader(tun, send)
    loop.add_reader(wire, receive)
    print("ready", flush=True)
    await loop.create_future()


if __name__ == "__main__":
    asyncio.run(relay(*sys.argv[1:]))

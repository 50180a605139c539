"""Registers a node's peers with its own epmd, so that nodes share none: python3 rabbitmq_peers.py NAME... ADDRESS..."""

import os
import signal
import socket
import struct
import sys
import time


def register(name: str, address: str) -> socket.socket:
    # ALIVE2_REQ: port, normal node, TCP, highest and lowest version, name, no extra data.
    request = struct.pack(">cHcBHHH", b"x", int(address.split(":")[1]), b"M", 0, 6, 6, len(name))
    request += name.encode() + b"\0\0"
    while True:
        try:
            epmd = socket.create_connection(("127.0.0.1", int(os.environ["ERL_EPMD_PORT"])))
        except ConnectionRefusedError:
            time.sleep(0.1)
        else:
            epmd.sendall(struct.pack(">H", len(request)) + request)
            return epmd


words = sys.argv[1:]
count = len(words) // 2
registrations = [register(words[i], words[count + i]) for i in range(count)]
signal.pause()  # A registration lasts as long as its connection.

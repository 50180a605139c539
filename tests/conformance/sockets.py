"""A node that logs what its sockets look like from inside: sockets.py PORT PEER_PORT

Binds wildcard addresses, so run it in a network namespace of its own.
"""
import ctypes
import os
import socket
import struct
import sys
import threading
import time

port, peer = int(sys.argv[1]), int(sys.argv[2])
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.bind(("127.0.0.1", port))
ipv6 = socket.has_dualstack_ipv6()
family = socket.AF_INET6 if ipv6 else socket.AF_INET
server = socket.create_server(("", port), family=family, dualstack_ipv6=ipv6)


def log(line: str) -> None:
    os.write(1, f"{line}\n".encode())


def watch(host: str) -> None:
    """Connects to the peer again and again, and logs whether that works."""
    for _ in range(600):
        try:
            with socket.create_connection((host, peer), timeout=1) as connection:
                log(f"{host} connected, peer name correct: {connection.getpeername()[1] == peer}")
        except TimeoutError:
            log(f"{host} timed out")
        except OSError as error:
            log(f"{host}: {error}")
        time.sleep(0.2)


def inspect() -> None:
    address = struct.pack("=H", socket.AF_INET) + struct.pack("!H4B8x", peer, 127, 0, 0, 1)
    buffer = ctypes.create_string_buffer(address, len(address))
    while True:
        with socket.socket() as blocking:
            if ctypes.CDLL(None).connect(blocking.fileno(), buffer, len(address)) == 0:
                break
        time.sleep(0.1)
    log(f"address unchanged: {buffer.raw == address}")
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.connect(("127.0.0.1", peer))
        sender.send(b"datagram arrived")
    log(udp.recv(100).decode())


for alias in ["127.0.0.1", "0.0.0.0", "127.0.0.2"] + ["::1"] * ipv6:
    threading.Thread(target=watch, args=[alias]).start()
threading.Thread(target=inspect).start()
while True:
    with server.accept()[0] as client:
        client.settimeout(0.2)
        try:
            if client.recv(4096):
                client.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
        except OSError:
            pass

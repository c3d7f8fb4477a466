"""Delays and drops IPv4 packets, for kernels without netem. It is in Python because Node.js has no ioctl.

It creates the TUN device that its argument names, and writes each packet back to it once it is due. Each line of input
replaces the settings, and is acknowledged with a line of output. It exits at the end of its input.
"""

import fcntl
import heapq
import itertools
import json
import os
import random
import select
import socket
import struct
import sys
import time

TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000

device = os.open("/dev/net/tun", os.O_RDWR)
fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH22x", sys.argv[1].encode(), IFF_TUN | IFF_NO_PI))

delays, jitter, loss = {}, 0, 0
queue, last_due, order = [], {}, itertools.count()

while True:
    wait = max(0, queue[0][0] - time.monotonic()) if queue else None
    readable, _, _ = select.select([sys.stdin, device], [], [], wait)
    if sys.stdin in readable:
        line = sys.stdin.readline()
        if not line:
            break
        settings = json.loads(line)
        jitter, loss = settings["jitter"], settings["loss"]
        delays = {socket.inet_aton(a) + socket.inet_aton(b): ms / 1000 for a, b, ms in settings["delays"]}
        print("ok", flush=True)
    if device in readable:
        packet = os.read(device, 65536)
        link = packet[12:20]  # The source and destination addresses.
        if link in delays and random.random() >= loss:
            due = time.monotonic() + delays[link] * random.uniform(1 - jitter, 1 + jitter)
            # Jitter comes from queues, which keep the order. TCP would take reordering for loss.
            last_due[link] = max(due, last_due.get(link, 0))
            heapq.heappush(queue, (last_due[link], next(order), packet))
    while queue and queue[0][0] <= time.monotonic():
        os.write(device, heapq.heappop(queue)[2])

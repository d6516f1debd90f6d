"""A scenario whose runs depend on the file system rules of Killpoint 0.1.0, which saved the schedules in this folder.

Do not edit it: `digests.json` holds the digests that the release computed.
"""

import os
import time

from killpoint import Scenario, faults, operation, unique


def sync(path):
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def store(number, log, watcher):
    folder = f"spool/{number % 3}"
    os.makedirs(folder, exist_ok=True)
    descriptor = os.open(f"{folder}/draft", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o644)
    try:
        written = os.write(descriptor, b"x" * 700), os.write(log, b"y" * 300)
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
    os.rename(f"{folder}/draft", f"{folder}/{number}")
    if number % 2:
        sync(folder)
        os.fsync(watcher)
        os.fsync(log)
    return written, descriptor


def purge(folder):
    for name in os.listdir(folder):
        os.remove(f"{folder}/{name}")
    os.rmdir(folder)
    sync("spool")


def look():
    return tuple((path, os.stat(f"{path}/{name}").st_size, name) for path, _, names in os.walk(".") for name in names)


async def server(host):
    host.observe(found=look(), listed=tuple(await host.disk.list()))
    log = os.open("run/log", os.O_WRONLY | os.O_CREAT | os.O_APPEND, 0o644)
    watcher = os.open("run/log", os.O_RDONLY)
    while True:
        message = await host.receive()
        try:
            if message.body < 0:
                message.reply(purge(f"spool/{-message.body % 3}"))
            else:
                await host.disk.append("notes/all", b"z" * 200)
                message.reply((store(message.body, log, watcher), time.time_ns(), time.time_ns(), time.process_time()))
                sync("run")
        except OSError as error:
            message.reply(error.errno)


class Spool(Scenario):
    """Stores numbered files in three folders, and purges them."""

    hosts = {"n1": server, "n2": server}
    tolerates = 2
    calm = 0.5
    faults = faults.power_losses() | faults.kills() | faults.full_disks() | faults.fsync_errors() | faults.disk_swaps()

    @operation(number=unique, weight=4)
    async def store(self, client, number):
        return await client.request(client.servers[number // 7 % 2], number, timeout=0.5)

    @operation(number=[1, 2, 3])
    async def purge(self, client, number):
        return await client.request("n1", -number, timeout=0.5)

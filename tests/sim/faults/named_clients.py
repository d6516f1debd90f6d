"""A store, and programs that reach it by name.  As a script, this is the program of a process host."""

import asyncio
import socket
import sys
import time

import trio

PORT = 7000


def store(_host=None):
    with socket.create_server(("0.0.0.0", PORT)) as listener:
        while True:
            listener.accept()[0].close()


def report(began, result):
    print(f"{getattr(result, 'errno', result)} {time.monotonic() - began:.0f}", flush=True)


def look_up_in_thread(_host=None):
    while True:
        began = time.monotonic()
        try:
            report(began, socket.getaddrinfo("store", PORT, socket.AF_INET)[0][4][0])
        except socket.gaierror as error:
            report(began, error)
        time.sleep(1)


async def look_up_in_loop(sleep, getaddrinfo):
    while True:
        began = time.monotonic()
        try:
            report(began, (await getaddrinfo("store", PORT, family=socket.AF_INET))[0][4][0])
        except socket.gaierror as error:
            report(began, error)
        await sleep(1)


async def tick(sleep):
    while True:
        await sleep(1)
        print("tick")


async def look_up_in_trio(_host):
    async with trio.open_nursery() as nursery:
        nursery.start_soon(tick, trio.sleep)
        await look_up_in_loop(trio.sleep, trio.socket.getaddrinfo)


def look_up_in_asyncio(_host):
    async def main():
        await asyncio.gather(tick(asyncio.sleep), look_up_in_loop(asyncio.sleep, asyncio.get_running_loop().getaddrinfo))

    asyncio.run(main())


def describe_names(_host=None):
    own = socket.gethostname()
    print(socket.gethostbyname(own), socket.gethostbyname("localhost"), socket.gethostbyname("127.1"))
    print(socket.gethostbyaddr("127.0.0.1")[0], socket.getfqdn("127.0.0.1"), socket.getnameinfo(("127.0.0.1", 1), 0)[0])
    with socket.socket() as sock:
        sock.bind((own, 0))
    try:
        socket.getaddrinfo("", 80)
    except socket.gaierror as error:
        print(error.errno == socket.EAI_NONAME, flush=True)
    time.sleep(1000)


def connect_in_background():
    async def main():
        asyncio.create_task(asyncio.open_connection("store", 1))  # noqa: RUF006  # its error reaches the loop's handler
        await asyncio.sleep(1000)

    asyncio.run(main())


if __name__ == "__main__":
    globals()[sys.argv[1]]()

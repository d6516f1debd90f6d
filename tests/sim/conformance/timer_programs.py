"""Connections whose peer falls silent, each with the seconds after which Linux reports ETIMEDOUT.

As a script, run all of them against the hosts `answering` and `silent`, and print the results.
"""

import errno
import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

SILENT_FROM = 0.5
PATIENCE = 5.0


class Case(NamedTuple):
    seconds: float | None
    """None if the connection outlasts `PATIENCE`."""
    probes: int = 0
    user_timeout: float = 0
    steps: tuple = ()
    """Pairs of a time and a function of the socket."""
    is_answered: bool = False
    connects_at: float = 0


def send(link):
    link.send(b"x")


def flood(link):
    while True:
        link.sendall(bytes(65_536))


def finish(link):
    link.shutdown(socket.SHUT_WR)


def switch(option, value):
    return lambda link: link.setsockopt(socket.SOL_SOCKET, option, value)


CASES = {
    "idle": Case(3, probes=2),
    "idle and answered": Case(None, probes=1, user_timeout=1, steps=((1, send),), is_answered=True),
    "idle without keep-alive": Case(None, user_timeout=1, steps=((0, send),)),
    "acknowledged data": Case(2.2, probes=1, steps=((0.2, send),)),
    "data in flight": Case(None, probes=1, steps=((0.8, send),)),
    "data after a probe": Case(None, probes=2, steps=((1.5, send),)),
    "close in flight": Case(None, probes=1, steps=((0.8, finish),)),
    "another option does not restart the probes": Case(3, probes=2, steps=((2.5, switch(socket.SO_REUSEADDR, 1)),)),
    "switched on again": Case(4, probes=1, steps=((0, switch(socket.SO_KEEPALIVE, 0)), (2, switch(socket.SO_KEEPALIVE, 1)))),
    "timeout replaces many probes": Case(2, probes=20, user_timeout=1.5),
    "timeout replaces few probes": Case(4, probes=1, user_timeout=3.5),
    "timeout waits for one probe": Case(2, probes=9, user_timeout=0.1),
    "idle time does not count": Case(3.7, user_timeout=1.5, steps=((2, send),)),
    "later data do not count": Case(2.7, user_timeout=1.7, steps=((0.8, send), (2, send))),
    "timeout of a close": Case(2, user_timeout=1, steps=((0.8, finish),)),
    "timeout of a connect": Case(2.3, user_timeout=1.5, connects_at=0.8),
    "full window": Case(2.2, user_timeout=2, steps=((0, flood),), is_answered=True),
    "full window with keep-alive": Case(None, probes=1, steps=((0, flood),)),
}


def measure(case, link, address):
    """Return the seconds until ETIMEDOUT, or None."""
    began = time.monotonic()

    def wait_until(moment):
        time.sleep(max(began + moment - time.monotonic(), 0))
        link.settimeout(PATIENCE - moment)

    link.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, int(case.user_timeout * 1000))
    if case.probes:
        link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        link.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, case.probes)
    try:
        wait_until(case.connects_at)
        link.connect(address)
        for moment, step in case.steps:
            wait_until(moment)
            step(link)
        return repr(link.recv(1))
    except OSError as error:
        if error.errno == errno.ETIMEDOUT:
            return time.monotonic() - began
        return errno.errorcode.get(error.errno)


def measure_all(measure_one):
    with ThreadPoolExecutor(len(CASES)) as pool:
        return dict(zip(CASES, pool.map(measure_one, CASES.values()), strict=True))


def measure_in_host(case):
    with socket.socket() as link:
        return measure(case, link, ("answering" if case.is_answered else "silent", 7000))


def main(_host=None):
    time.sleep(0.01)
    print(json.dumps(measure_all(measure_in_host)), flush=True)


if __name__ == "__main__":
    main()

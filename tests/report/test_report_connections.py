"""The marks of broken connections in the space-time diagram."""
# ruff: noqa: RUF012  # scenarios are declared as users do

import socket
import time

import pytest
from browser import asked, needs_browser

from killpoint import Inject, Scenario, Schedule, faults
from killpoint.report.diagrams.spacetime import spacetime_html
from killpoint.sim.session import run


def listen(host):
    with socket.create_server(("", 7000)):
        time.sleep(100)


def connect(host):
    time.sleep(0.1)
    with socket.create_connection(("db", 7000)):
        time.sleep(100)


class Pair(Scenario):
    hosts = {"app": connect, "db": listen}
    tolerates = 2


@pytest.mark.smoke("fault0-connection to db:7000 reset, half-open")
@pytest.mark.slow
@needs_browser
@pytest.mark.parametrize(
    ("fault", "label"),
    [
        (faults.ConnectionReset(target="db", half_open=True), "connection to db:7000 reset, half-open"),
        (faults.ConnectionDrop(target="db"), "connection to db:7000 dropped silently"),
    ],
)
def test_a_mark_names_the_connection_and_how_it_broke(fault, label, tmp_path):
    page = spacetime_html(run(Schedule("pair", 1, (Inject(0.5, fault),)), Pair, trace=True))
    assert asked(page, "return { label: text('text.bolt') };", tmp_path) == {"label": label}

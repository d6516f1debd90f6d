"""Copies of a host must have its identity.  It is never synced, so they lack it if they get only the durable files."""

import time
import uuid
from pathlib import Path

from killpoint import Scenario, faults
from killpoint.properties import Agreement


def node(host):
    file = Path("identity")
    if not file.exists():
        file.write_text(uuid.uuid4().hex)
    host.observe(identity=(host.name, file.read_text()))
    time.sleep(1000)


class Twins(Scenario):
    hosts = dict.fromkeys(["n1"], node)
    tolerates = 1
    run_for = 5
    faults = faults.twins()
    properties = (Agreement("identity"),)


class Rollbacks(Twins):
    faults = faults.disk_rollbacks()

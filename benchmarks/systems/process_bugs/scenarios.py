"""Give each program its clients, faults and properties.  A bug and its correction differ only in the variable `VARIANT`.

A correction is correct under the faults of its own pair.  Pairs with power losses judge only acknowledged writes, because a read may see
data that a killed worker never synced.
"""

import http.client
import json
import time
from contextlib import closing, suppress
from typing import Any, NamedTuple
from urllib.parse import quote

from killpoint import Client, Failed, Scenario, Unknown, any_key, app, faults, operation, unique
from killpoint.properties import Durable, KeyValue, Linearizable, NoDuplicates, Progress, Register, UniqueIds


def call(function: str, *arguments: object) -> Any:
    """Call a function of the server.  Raise Failed if nothing was sent, and Unknown after any other error."""
    with closing(http.client.HTTPConnection("web", 8000, timeout=1.5)) as connection:
        try:
            connection.connect()
        except OSError as error:
            raise Failed("not sent") from error
        try:
            connection.request("POST", f"/{function}?{quote(json.dumps(arguments))}")
            with connection.getresponse() as response:
                if response.status != 200:
                    raise Unknown(f"status {response.status}")
                return json.loads(response.read())
        except (OSError, http.client.HTTPException, json.JSONDecodeError) as error:
            raise Unknown(type(error).__name__) from error


class Items(Scenario):
    """Each acknowledged item is in the final read exactly once."""

    properties = (Durable("add", "read"), NoDuplicates("read"), Progress())

    @operation(item=unique)
    def add(self, _client: Client, item: int) -> None:
        """Submit an item."""
        call("add", item)

    @operation(final=True)
    def read(self, _client: Client) -> tuple[int, ...]:
        """List the items."""
        return tuple(call("read"))


class RetriedItems(Items):
    """Clients repeat a request that was not acknowledged."""

    @operation(item=unique, timeout=3.0)
    def add(self, _client: Client, item: int) -> None:
        """Submit an item, in up to four attempts."""
        for delay in (0, 0.2, 0.4, 0.8):
            time.sleep(delay)
            with suppress(Failed, Unknown):
                call("add", item)
                return
        raise Unknown("no attempt was acknowledged")


class Invoices(Scenario):
    """No invoice number is issued twice."""

    properties = (UniqueIds(), Progress())

    @operation(final=True, weight=1)
    def generate(self, _client: Client) -> int:
        """Ask for a number."""
        return call("generate")


class Documents(Scenario):
    """Each key behaves like a register."""

    properties = (Linearizable(KeyValue(missing=None)), Progress())

    @operation(key=any_key, value=unique)
    def put(self, _client: Client, key: str, value: int) -> None:
        """Replace a document."""
        call("put", key, value)

    @operation(key=any_key, final=True, weight=1)
    def get(self, _client: Client, key: str) -> int | None:
        """Fetch a document."""
        return call("get", key)


class Settings(Scenario):
    """The settings behave like one register."""

    properties = (Linearizable(Register()), Progress())

    @operation(value=unique)
    def write(self, _client: Client, value: int) -> None:
        """Replace the settings."""
        call("write", value)

    @operation(final=True, weight=1)
    def read(self, _client: Client) -> int | None:
        """Fetch the settings."""
        return call("read")


class Pair(NamedTuple):
    """The test of one program.  Without `gunicorn`, the program runs as a script."""

    workload: type[Scenario]
    mix: faults.FaultMix
    gunicorn: bool = True


KILLS = faults.kills() | faults.child_kills()
POWER_LOSSES = KILLS | faults.power_losses()
PAIRS = {
    # Races between processes
    "shared_temporary": Pair(Documents, KILLS),
    "unlock_before_flush": Pair(Invoices, KILLS),
    "select_then_update": Pair(Invoices, KILLS),
    "double_claim": Pair(Items, faults.pauses(), gunicorn=False),
    # Kills
    "rewrite_in_place": Pair(Items, KILLS),
    "partial_migration": Pair(Items, KILLS),
    "abandoned_job": Pair(Items, KILLS, gunicorn=False),
    # Power losses
    "unsynced_directory": Pair(Items, POWER_LOSSES),
    "unsynced_retry": Pair(RetriedItems, POWER_LOSSES),
    "unsynced_wal": Pair(Items, POWER_LOSSES),
    # Stale locks and file ages
    "stale_lock": Pair(Invoices, KILLS),
    "expired_lock": Pair(Invoices, faults.pauses() | faults.clocks()),
    "mtime_cache": Pair(Settings, KILLS),
    # Failures in children and threads
    "ignored_exit_status": Pair(Items, KILLS),
    "broken_pool": Pair(Invoices, KILLS, gunicorn=False),
    "dead_thread": Pair(Items, faults.kills(), gunicorn=False),
}


def build_scenario(name: str, variant: str) -> type[Scenario]:
    """Return the scenario of a pair's `bug` or `correction`."""
    pair = PAIRS[name]
    target, args = f"{name}.py", []
    if pair.gunicorn:
        target, args = "gunicorn", [name, "--workers=2", "--preload", "--bind=0.0.0.0:8000"]
    web = app(target, args=args, env={"VARIANT": variant}, files={"data/": ""}, process=True)
    attributes = {"__module__": __name__, "hosts": {"web": web}, "faults": pair.mix, "tolerates": 1}
    return type(f"{name}_{variant}", (pair.workload,), attributes)


# `killpoint explore` and `killpoint replay` look a scenario up by name, as in `scenarios.py:stale_lock_bug`.
globals().update({f"{name}_{variant}": build_scenario(name, variant) for name in PAIRS for variant in ("bug", "correction")})

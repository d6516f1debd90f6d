"""Check that real SQLite on the simulated disk loses data in exactly the modes that its documentation calls unsafe.

    python -m benchmarks.simulator.sqlite_power_loss [--losses 300] [--transactions 40] [--processes 2]

For each journal mode and synchronous setting, a program commits and acknowledges transactions.  The machine loses power at a random disk
operation, keeps a random half of the unsynced data, and reopens the database.  In every other run the program is also killed and restarted
once before that.

*Lost* counts the power losses after which an acknowledged transaction was missing.  *Corrupt* counts those after which SQLite's integrity
check failed.  The results do not depend on the machine.
"""

import argparse
import sys
from concurrent.futures import ProcessPoolExecutor
from functools import partial
from random import Random

import msgspec
import trio

from benchmarks import ROOT
from benchmarks.support.command import Parser, Table
from benchmarks.support.optional import require_extra
from killpoint import Host
from killpoint.properties._support.atomic_write import write_atomically
from killpoint.sim.faults import Kill, PowerLoss
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.world import World

with require_extra("sqlite"):
    import apsw

    from killpoint import sqlite

PAGE = ROOT / "docs" / "benchmarks" / "sqlite-power-loss.md"

SAFE, WHOLE, RARELY, UNSAFE = "loses nothing", "may lose, never corrupt", "may rarely corrupt", "may lose and corrupt"
DOCUMENTED = {
    **dict.fromkeys([("DELETE", "EXTRA"), ("TRUNCATE", "EXTRA"), ("PERSIST", "EXTRA"), ("WAL", "EXTRA")], SAFE),
    **dict.fromkeys([("TRUNCATE", "FULL"), ("PERSIST", "FULL"), ("WAL", "FULL")], SAFE),
    **dict.fromkeys([("DELETE", "FULL"), ("WAL", "NORMAL")], WHOLE),
    **dict.fromkeys([("DELETE", "NORMAL"), ("TRUNCATE", "NORMAL"), ("PERSIST", "NORMAL")], RARELY),
    **dict.fromkeys([("DELETE", "OFF"), ("TRUNCATE", "OFF"), ("PERSIST", "OFF"), ("WAL", "OFF")], UNSAFE),
    **dict.fromkeys(
        [(journal, synchronous) for journal in ("MEMORY", "OFF") for synchronous in ("EXTRA", "FULL", "NORMAL", "OFF")], UNSAFE
    ),
}
"""The guarantee of each mode according to sqlite.org (pragma.html#pragma_synchronous, howtocorrupt.html, wal.html)."""


class Count(msgspec.Struct):
    """The results of one mode: power losses, those that lost data, those that corrupted the file, and the transactions lost in total."""

    losses: int = 0
    lost: int = 0
    corrupt: int = 0
    transactions: int = 0


def program(journal: str, synchronous: str, transactions: int, lives: int) -> object:
    """Return a host program that commits transactions in its first `lives` incarnations, and then inspects the database."""

    async def main(host: Host) -> None:
        if host.incarnation > lives:
            host.observe(**_found())
            return
        connection = sqlite.connect("/var/lib/app.db")
        assert connection.execute(f"PRAGMA journal_mode={journal}").get == journal.lower()
        connection.execute(f"PRAGMA synchronous={synchronous}")
        begun = connection.execute("SELECT count(*) FROM sqlite_master").get
        done = connection.execute("SELECT count(*) FROM item").get if begun else 0
        host.observe(acknowledged=done)
        for number in range(done, transactions):
            with connection:
                if number == 0:
                    connection.execute("CREATE TABLE item(number INTEGER PRIMARY KEY, content BLOB)")
                connection.execute("INSERT INTO item VALUES(?, ?)", (number, bytes(700)))
                connection.execute("UPDATE item SET content = ? WHERE number = ?", (bytes([number % 256]) * 900, number // 2))
            host.observe(acknowledged=number + 1)
            await trio.sleep(0.001)
        await trio.sleep_forever()

    return main


def _found() -> dict[str, object]:
    """Return the number of committed transactions, and whether the database passes the integrity check."""
    try:
        connection = sqlite.connect("/var/lib/app.db")
        whole = connection.execute("PRAGMA integrity_check").get == "ok"
        exists = connection.execute("SELECT count(*) FROM sqlite_master").get
        rows = connection.execute("SELECT count(*) FROM item").get if exists else 0
    except apsw.CorruptError, apsw.NotADBError:
        return {"found": 0, "whole": False}
    return {"found": rows, "whole": whole}


def torture(journal: str, synchronous: str, losses: int, transactions: int) -> Count:
    """Simulate `losses` power losses, each in a new world, and count the damage."""
    count = Count()
    for number in range(losses):
        random = Random(f"{journal} {synchronous} {number}")
        lives = 1 + number % 2
        world = World({"n1": program(journal, synchronous, transactions, lives)}, seed=number)  # type: ignore[dict-item]
        world.boot()
        machine = world.machines["n1"]
        seen: dict[str, object] = {}
        fault = PowerLoss(target="n1", keep=f"subset:{random.randrange(10**6)}", duration=0.5)

        def strike(world: World = world, seen: dict[str, object] = seen, fault: PowerLoss = fault) -> None:
            seen.update(world.machines["n1"].observed)
            fault.strike(world)

        if lives > 1:
            kill = Kill(target="n1", duration=0.1)
            machine.arm(ArmedFault(0, "disk", None, "", random.randrange(1, 7 * transactions), partial(kill.strike, world)))
            world.advance(0.1)
            if machine.incarnation == 1 and machine.alive:
                kill.strike(world)
            world.advance(0.1)
        machine.arm(ArmedFault(1, "disk", None, "", random.randrange(1, 14 * transactions), strike))
        world.advance(2.0)
        if machine.incarnation == lives:  # the program finished before the fault fired
            strike()
            world.advance(2.0)
        acknowledged, found = seen.get("acknowledged", 0), machine.observed.get("found", 0)
        whole = machine.observed.get("whole", False)
        assert isinstance(acknowledged, int)
        assert isinstance(found, int)
        count.losses += 1
        count.corrupt += not whole
        count.lost += whole is True and found < acknowledged
        count.transactions += max(acknowledged - found, 0) if whole else 0
        world.tear_down()
    return count


def holds(said: str, count: Count) -> bool:
    """Return True if a mode behaved as documented.  A mode that is documented as unsafe must show damage."""
    if said == SAFE:
        return not count.lost and not count.corrupt
    if said == RARELY:
        return True
    if said == WHOLE:
        return count.lost > 0 and not count.corrupt
    return count.lost + count.corrupt > 0


def format_range(values: list[int]) -> str:
    """Return `3 to 7`, or one number if all values are equal."""
    low, high = min(values), max(values)
    return str(low) if low == high else f"{low} to {high}"


def page(options: argparse.Namespace, counts: dict[tuple[str, str], Count]) -> str:
    """Return the Markdown page with the results."""
    rows = []
    for guarantee in (SAFE, WHOLE, RARELY, UNSAFE):
        modes = [mode for mode in counts if DOCUMENTED[mode] == guarantee]
        names = ", ".join(f"`{journal}/{synchronous}`" for journal, synchronous in modes)
        lost = format_range([counts[mode].lost for mode in modes])
        corrupt = format_range([counts[mode].corrupt for mode in modes])
        rows.append(f"| {guarantee} | {names} | {lost} | {corrupt} |")
    return "\n".join(
        [
            "# SQLite under power loss",
            "",
            "Real SQLite on the simulated disk also tests the disk model. In each mode a program commits transactions, and the machine",
            "loses power at a random disk operation. A random half of the unsynced sectors and names survives. In every other run, the",
            "program is first killed and restarted.",
            "",
            f"    python -m benchmarks.simulator.sqlite_power_loss --losses {options.losses} --transactions {options.transactions}",
            "",
            f"Of the {options.losses} power losses per mode, *lost* counts those that removed an acknowledged transaction.",
            "*Corrupt* counts those after which SQLite's integrity check failed. The command prints each mode separately.",
            "The counts do not depend on the machine.",
            "",
            "| documented | `journal_mode/synchronous` | lost | corrupt |",
            "| --- | --- | --- | --- |",
            *rows,
            "",
            "`DELETE` with `FULL` commits by removing a file, and does not sync the directory: the journal may come back, and undo the",
            "last transaction. `EXTRA` syncs it.",
            "",
        ]
    )


def main() -> int:
    """Test every mode and write the page.  Return 1 if a mode did not behave as documented."""
    parser = Parser(__doc__)
    parser.add_argument("--losses", type=int, default=300)
    parser.add_argument("--transactions", type=int, default=40)
    parser.add_argument("--processes", type=int, default=2)
    parser.add_argument("--dry", action="store_true", help="do not write the page")
    options = parser.parse_args()
    with ProcessPoolExecutor(options.processes) as pool:
        pending = {mode: pool.submit(torture, *mode, options.losses, options.transactions) for mode in DOCUMENTED}
        counts = {mode: future.result() for mode, future in pending.items()}
    table = Table("journal", "synchronous", "documented", "lost", "corrupt", "transactions lost", "as documented")
    for mode, count in counts.items():
        said = DOCUMENTED[mode]
        table.add_row(*mode, said, str(count.lost), str(count.corrupt), str(count.transactions), "yes" if holds(said, count) else "NO")
    if not options.dry:
        write_atomically(PAGE, [page(options, counts).encode()])
    return 0 if all(holds(DOCUMENTED[mode], count) for mode, count in counts.items()) else 1


if __name__ == "__main__":
    sys.exit(main())

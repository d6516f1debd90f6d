"""A Statehouse engine on a simulated host, crashed at each disk operation in turn."""

import msgspec
import trio

from killpoint.model.statehouse.engine import Engine, RecordKey, Settings
from killpoint.sim.injecting.targeting import ArmedFault
from killpoint.sim.noise import NoiseSource
from killpoint.sim.schedule import Noise
from killpoint.sim.world import World

SETTINGS = Settings(data_dir="/data", snapshot_interval=3)
LEFT, RIGHT = RecordKey("", "a", "left"), RecordKey("", "b", "right")


class Violation(AssertionError):
    """The engine broke a guarantee that it gave to a client."""


def crash_everywhere(engine=Engine, settings=SETTINGS, *, keep=("none", "subset:{}", "all"), again=(2, 5, 9), commits=8, step=1):
    """Crash at each disk operation, crash again during recovery, and check the state.  Return the number of crashes.

    `keep` lists the crashes to cycle through: which unsynced data survives a power loss, or None for a process kill.

    Raises:
        Violation: The state does not match the acknowledged transactions, plus at most the one in progress.
    """
    operation = 0
    while True:
        operation += step
        kept = keep[operation // step % len(keep)]
        kept = kept and kept.format(operation)
        if not _crash(engine, settings, operation, kept, again[operation // step % len(again)], commits):
            return operation // step


def _crash(engine, settings, operation, keep, later, commits):
    """Run once with two crashes.  Return False if the run ended before the first."""
    world = World({"db": _committing(engine, settings, commits)}, seed=operation, noise=NoiseSource(operation, Noise(), ()))
    machine = world.machines["db"]

    def strike():
        world.kill(machine, keep=keep)

    machine.arm(ArmedFault(0, "disk", None, "", operation, strike))
    try:
        world.boot()
        world.advance(1)
        if machine.observed.get("done"):
            return False
        answered = machine.observed.get("answered", 0)
        machine.program = _looking(engine, settings, answered)
        machine.arm(ArmedFault(1, "disk", None, "", later, strike))
        world.restart(machine)
        world.advance(1)
        world.restart(machine)
        world.advance(1)
        seen = machine.observed.get("seen", "it did not start")
        if seen != "all is well":
            raise Violation(f"crash at disk operation {operation}, {keep} kept, {answered} commits answered: {seen}")
        return True
    finally:
        world.tear_down()


def _committing(engine_type, settings, commits):
    async def program(host):
        engine = await engine_type.open(settings, log=lambda _: None, create=True)
        for number in range(1, commits + 1):
            await commit(engine, number)
            host.observe(answered=number)
        await engine.close()
        host.observe(done=True)

    return program


async def commit(engine, number):
    """Write the same number to both records in one transaction."""
    txn = engine.begin()
    engine.write(txn, LEFT, {"number": number})
    engine.write(txn, RIGHT, {"number": number})
    return await engine.commit(txn)


def _looking(engine_type, settings, answered):
    async def program(host):
        lines = []
        try:
            engine = await engine_type.open(settings, log=lines.append, create=not answered)
            await look(engine, answered)
            await engine.close()
            await look(await engine_type.open(settings, log=lines.append), answered + 1)
        except Exception as error:
            host.observe(seen=f"{type(error).__name__}: {error}")
        else:
            host.observe(seen="all is well")
        await trio.sleep_forever()

    return program


async def look(engine, answered):
    """Check that the state has `answered` transactions or one more, that the history matches, and that the next commit works."""
    left, right = engine.get(LEFT), engine.get(RIGHT)
    assert left == right, f"half a transaction: {left} and {right}"
    assert left.version in (answered, answered + 1, answered + 2), f"{answered} were answered, and {left.version} are there"
    assert left.version == 0 or left.value == {"number": left.version}
    for record in (LEFT, RIGHT):
        events = [event async for event in engine.replay("", record.agent_id)]
        expected = [(number, ((record.key, {"number": number}, number),)) for number in range(1, left.version + 1)]
        assert [(event.commit_ts, event.operations) for event in events] == expected, "the history does not match the state"
        for number in range(1, left.version + 1):
            state = engine.get_at_version(record, number)
            assert (state.value, state.commit_ts) == ({"number": number}, number)
    assert await commit(engine, left.version + 1) == left.version + 1


def with_settings(**changes):
    """Return a copy of the settings with these changes."""
    return msgspec.structs.replace(SETTINGS, **changes)

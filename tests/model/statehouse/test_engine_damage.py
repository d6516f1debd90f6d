"""A damaged file gives a one-sentence error or a reported repair, and never a wrong answer."""

import os
from itertools import islice
from pathlib import Path

import pytest
import trio
from crashing_engines import LEFT, RIGHT, commit, with_settings

from killpoint.model.statehouse.engine import DamageError, DirectoryError, Engine, StorageError
from killpoint.model.wal.ordinary import Directory
from killpoint.sim.world import World

COMMITS = 7  # two snapshots and two archives, and one transaction in the log


def in_a_host(program):
    """Run a program on a simulated host, whose disk takes no time, and return its result."""
    seen = []

    async def main(host):
        seen.append(await program())
        await trio.sleep_forever()

    world = World({"db": main})
    try:
        world.boot()
        world.advance(10_000)
        assert seen, list(world.event_log.history)
        return seen[0]
    finally:
        world.tear_down()


def files():
    """Return the content of every file in the data directory."""
    found = {}
    for folder, _, names in os.walk("/data"):
        for name in names:
            path = Path(folder, name)
            found[str(path)] = path.read_bytes()
    return found


def write(path, data):
    Path(path).write_bytes(data)


def restore(content):
    present = files()
    for path in present.keys() - content.keys():
        Path(path).unlink()
    for path, data in content.items():
        if present.get(path) != data:
            write(path, data)


async def make(settings, *, closed):
    """Create a data directory in its state after a clean shutdown or after a kill."""
    engine = await Engine.open(settings, log=lambda _: None, create=True)
    for number in range(1, COMMITS + 1):
        await commit(engine, number)
        await trio.sleep(0.01)
    content = files()
    await engine.close()
    return files() if closed else content


async def judge(settings, what):
    """Open a damaged directory.  Returns `refused`, `repaired` or `unharmed`."""
    lines = []
    try:
        engine = await Engine.open(settings, log=lines.append)
    except (DamageError, DirectoryError) as error:
        sentence = str(error)
        assert "\n" not in sentence, what
        assert 40 < len(sentence) < 500, what
        assert "/data" in sentence, what
        return "refused"
    try:
        assert engine.commit_ts == COMMITS, what
        for record in (LEFT, RIGHT):
            assert engine.get(record).value == {"number": COMMITS}, what
            versions = (1, 3, 4, COMMITS)
            try:
                events = [event async for event in engine.replay("", record.agent_id)]
                states = [engine.get_at_version(record, number).value for number in versions]
            except DamageError:
                return "refused"
            assert [event.commit_ts for event in events] == list(range(1, COMMITS + 1)), what
            assert states == [{"number": number} for number in versions], what
    finally:
        await engine.close()
    return "repaired" if any(line.startswith("repair: ") for line in lines) else "unharmed"


async def damaged_everywhere(settings, closed, damages, step=1):
    """Apply each kind of damage, or a regular sample, to each file in turn.  Return the count of each outcome."""
    content = await make(settings, closed=closed)
    count = dict.fromkeys(("refused", "repaired", "unharmed"), 0)
    for path, data in content.items():
        for what, damaged in islice(damages(data), 0, None, step):
            restore(content)
            write(path, damaged)
            count[await judge(settings, f"{path}, {what}")] += 1
            await trio.sleep(0.01)
    return count


STEP = 7
"""The sampling step over each file's lengths and bytes.  A step of 1 takes a minute, and found nothing more."""


def cuts(data):
    """Truncate the data at points before its trailing zeros, and at a few points within them."""
    used = len(data.rstrip(b"\0")) + 2
    for length in (*range(0, min(used, len(data)), STEP), *range(used, len(data), 50_021)):
        yield f"cut to {length} bytes", data[:length]


def flips(data):
    """Flip a bit in every seventh byte before the trailing zeros."""
    for place in range(0, min(len(data.rstrip(b"\0")) + 2, len(data)), STEP):
        damaged = bytearray(data)
        damaged[place] ^= 1 << place % 8
        yield f"bit {place % 8} of byte {place}", bytes(damaged)


@pytest.mark.smoke("cuts-closed")
@pytest.mark.slow
@pytest.mark.parametrize("closed", [True, False], ids=["closed", "killed"])
@pytest.mark.parametrize("damages", [cuts, flips])
def test_a_damaged_file_is_refused_or_repaired(damages, closed):
    count = in_a_host(lambda: damaged_everywhere(with_settings(), closed, damages))
    assert count["refused"] > 100 // STEP
    assert count["repaired"] > 100 // STEP


@pytest.mark.medium
@pytest.mark.parametrize("closed", [True, False], ids=["closed", "killed"])
@pytest.mark.parametrize("damages", [cuts, flips])
def test_a_damaged_database_is_refused(damages, closed):
    count = in_a_host(lambda: damaged_everywhere(with_settings(storage="sqlite"), closed, damages, 31 if closed else 151))
    assert count["refused"] > 3


def test_a_bit_that_flips_while_the_log_is_read_is_damage(tmp_path, monkeypatch):
    real, reads = Directory.read, []

    def rotting(self, name):
        reads.append(name)
        data = real(self, name)
        return data if len(reads) == 1 else data.replace(b"number", b"numbel")

    async def main():
        engine = await Engine.open(settings, log=lambda _: None, create=True)
        await commit(engine, 1)
        await engine.close()
        monkeypatch.setattr(Directory, "read", rotting)
        with pytest.raises(DamageError, match="record 1 cannot be read any longer"):
            await Engine.open(settings, log=lambda _: None, create=True)

    settings = with_settings(data_dir=str(tmp_path))
    trio.run(main)


def test_a_mark_ahead_of_the_events_is_reported_with_its_number():
    class MarkFirst(Engine):
        """A buggy engine whose commit mark reaches the disk without the commit."""

        def _append_batch(self, batch):
            self._mark.write(self.commit_ts + len(batch))
            raise OSError("the commit is not written")

    async def program():
        engine = await MarkFirst.open(with_settings(), log=lambda _: None, create=True)
        with pytest.raises(StorageError):
            await commit(engine, 1)
        await engine.close()
        with pytest.raises(DamageError) as told:
            await Engine.open(with_settings(), log=lambda _: None, create=True)
        return str(told.value)

    assert in_a_host(program) == (
        "/data/events ends at transaction 0, and /data/committed names transaction 1 as committed: what followed may be lost; "
        "restore the directory from a copy, or remove /data/committed to go on without it"
    )


@pytest.mark.parametrize("fsync", [True, False])
@pytest.mark.parametrize("damage", [Path.unlink, lambda path: write(path, path.read_bytes()[:40])], ids=["missing", "cut"])
def test_a_lost_newest_segment_is_refused_even_without_the_commit_mark(damage, fsync):
    class Small(Engine):
        class log_type(Engine.log_type):
            segment_size = 512

    async def program():
        settings = with_settings(fsync_on_commit=fsync, snapshot_interval=0)
        engine = await Small.open(settings, log=lambda _: None, create=True)
        for number in range(1, COMMITS + 1):
            await commit(engine, number)
        await engine.close()
        write("/data/committed", b"")  # a power loss can leave it so
        *older, newest = sorted(Path(name) for name in files() if name.endswith(".kwl"))
        damage(newest)
        with pytest.raises(DamageError, match=newest.name):
            await Small.open(settings, log=lambda _: None, create=True)
        return older

    assert in_a_host(program)

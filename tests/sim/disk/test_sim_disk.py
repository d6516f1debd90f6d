"""Disk states after a power loss, enumerated for small cases."""

import re
from itertools import chain, combinations

import pytest
import trio
from hypothesis import example, given, settings
from hypothesis import strategies as st
from sim_worlds import STEADY, open_world

from killpoint.sim.disk import BLOCK, SECTOR, DiskImage, parse_keep


def after(disk, keep):
    disk.power_loss(keep)
    return {path: disk.read(path) for path in disk.files()}


def outcomes(prepare):
    """Return every state that a power loss can produce, over all subsets of the pending units."""
    fresh = DiskImage()
    prepare(fresh)
    units = range(fresh.pending)
    found = []
    for chosen in chain.from_iterable(combinations(units, size) for size in range(len(units) + 1)):
        disk = DiskImage()
        prepare(disk)
        found.append(after(disk, f"units:{','.join(map(str, chosen))}"))
    return found


def distinct(found):
    return [dict(files) for files in sorted({tuple(sorted(files.items())) for files in found})]


def test_unsynced_data_may_be_lost_or_kept():
    def prepare(disk):
        disk.write("a", 0, b"x")

    assert distinct(outcomes(prepare)) == [{}, {"a": b""}, {"a": b"x"}]


def test_lengths_and_names_may_survive_without_their_data():
    disk = DiskImage()
    for path in ("log", "emptied", "old"):
        disk.write(path, 0, b"synced")
    disk.sync_all()
    disk.write("log", 0, b"SY")
    disk.write("log", None, b"new")
    disk.truncate("emptied", 0)
    disk.write("emptied", None, b"new")
    disk.write("draft", 0, b"draft")
    disk.rename("draft", "old")
    assert after(disk, "zeros") == {"log": b"synced\0\0\0", "emptied": bytes(3), "old": bytes(5)}
    assert disk.durable() == after(disk, "zeros") == after(disk, "none"), "nothing is pending any more"


@pytest.mark.parametrize(("keep", "written"), [("zeros:0", 1000), ("zeros:1", 924), ("zeros:2", 412), ("zeros:9", 0), ("zeros", 0)])
def test_an_append_may_have_its_whole_length_and_end_in_zeros(keep, written):
    disk = DiskImage()
    disk.write("log", 0, b"s" * 100)
    disk.sync_all()
    disk.write("log", None, b"n" * 1000)
    assert after(disk, keep) == {"log": b"s" * 100 + b"n" * written + bytes(1000 - written)}


def test_a_synced_file_without_a_synced_name_is_lost():
    def prepare(disk):
        disk.write("a", 0, b"x")
        disk.fsync("a")

    assert distinct(outcomes(prepare)) == [{}, {"a": b"x"}]


def test_synced_data_with_a_synced_name_survives():
    def prepare(disk):
        disk.write("a", 0, b"x")
        disk.fsync("a")
        disk.fsync_directory("")

    assert outcomes(prepare) == [{"a": b"x"}]


def test_appends_after_a_sync_are_lost_and_kept_by_the_sector():
    old = b"o" * 510

    def prepare(disk):
        disk.write("a", 0, old)
        disk.fsync("a")
        disk.fsync_directory("")
        disk.write("a", None, b"abcdef")

    whole, none = old + b"abcdef", old
    first, second = old + b"ab", old + b"\0\0cdef"
    assert distinct(outcomes(prepare)) == [{"a": content} for content in sorted([none, first, second, whole])]


def test_overwriting_in_place_tears():
    def prepare(disk):
        disk.write("a", 0, b"o" * 1024)
        disk.fsync("a")
        disk.fsync_directory("")
        disk.write("a", 256, b"n" * 512)

    o, n = b"o" * 256, b"n" * 256
    assert distinct(outcomes(prepare)) == [
        {"a": content} for content in sorted([o + o + o + o, o + n + o + o, o + o + n + o, o + n + n + o])
    ]


def test_a_safe_replace_leaves_either_the_old_or_the_new_file():
    def prepare(disk):
        disk.write("a", 0, b"old")
        disk.fsync("a")
        disk.fsync_directory("")
        disk.write("a.new", 0, b"new" * 400)
        disk.fsync("a.new")
        disk.rename("a.new", "a")

    found = distinct(outcomes(prepare))
    assert found == [{"a": b"new" * 400}, {"a": b"old"}, {"a": b"old", "a.new": b"new" * 400}]


def test_renaming_before_syncing_may_leave_half_a_file():
    """The classic mistake, which this disk must be able to show."""

    def prepare(disk):
        disk.write("a", 0, b"old")
        disk.fsync("a")
        disk.fsync_directory("")
        disk.write("a.new", 0, b"new" * 400)
        disk.rename("a.new", "a")

    contents = {files["a"] for files in outcomes(prepare)}
    assert b"" in contents
    assert (b"new" * 400)[:512] in contents
    assert b"\0" * 512 + (b"new" * 400)[512:1024] in contents


def test_a_rename_is_never_half_done():
    def prepare(disk):
        for name in ("d/a", "e/b"):
            disk.write(name, 0, name.encode())
            disk.fsync(name)
        disk.fsync_directory("d")
        disk.fsync_directory("e")
        disk.rename("d/a", "e/b")

    assert distinct(outcomes(prepare)) == [{"d/a": b"d/a", "e/b": b"e/b"}, {"e/b": b"d/a"}]


def test_either_directory_of_a_rename_makes_it_durable():
    for directory in ("d", "e"):
        disk = DiskImage()
        disk.write("d/a", 0, b"x")
        disk.fsync("d/a")
        disk.fsync_directory("d")
        disk.rename("d/a", "e/b")
        disk.fsync_directory(directory)
        assert after(disk, "none") == {"e/b": b"x"}


def test_a_removed_file_may_come_back_until_its_directory_is_synced():
    def prepare(disk):
        disk.write("a", 0, b"x")
        disk.fsync("a")
        disk.fsync_directory("")
        disk.remove("a")

    assert distinct(outcomes(prepare)) == [{}, {"a": b"x"}]


def test_directory_operations_survive_as_a_prefix():
    def prepare(disk):
        for name in "abc":
            disk.write(name, 0, b"")

    assert {frozenset(files) for files in outcomes(prepare)} == {frozenset("abc"[:count]) for count in range(4)}


def test_syncing_a_directory_leaves_names_in_others_pending():
    disk = DiskImage()
    disk.write("d/a", 0, b"")
    disk.write("e/b", 0, b"")
    disk.write("d/c", 0, b"")
    disk.fsync_directory("e")
    assert set(after(disk, "none")) == {"e/b"}


def test_a_durable_rename_persists_only_its_prerequisites():
    disk = DiskImage()
    for name in ("d/a", "d/b", "f/c"):
        disk.write(name, 0, name.encode())
        disk.fsync(name)
    disk.rename("d/a", "e/a")
    disk.fsync_directory("e")
    assert set(after(disk, "all")) == {"e/a", "d/b", "f/c"}, "d/a was made before it was renamed, and does not come back"
    disk = DiskImage()
    disk.write("d/a", 0, b"")
    disk.write("d/b", 0, b"")
    disk.rename("d/a", "e/a")
    disk.fsync_directory("e")
    assert set(after(disk, "none")) == {"e/a"}


def test_truncation_is_pending_too():
    def prepare(disk):
        disk.write("a", 0, b"abcdef")
        disk.fsync("a")
        disk.fsync_directory("")
        disk.truncate("a", 3)
        disk.write("a", None, b"X")

    contents = sorted({files["a"] for files in outcomes(prepare)})
    assert contents == [b"abc", b"abcX", b"abcdef"], "what follows a truncation never survives without it"


def test_a_sector_survives_as_the_cache_held_it():
    def prepare(disk):
        disk.write("a", 0, b"")
        disk.fsync_directory("")
        disk.write("a", None, b"first.")
        disk.write("a", None, b"second")

    assert {files["a"] for files in outcomes(prepare)} == {b"", b"first.", b"first.second"}


def test_a_synchronous_write_makes_its_own_pages_durable_and_the_length():
    disk = DiskImage()
    disk.write("a", 0, b"x" * 3 * BLOCK)
    disk.truncate("a", 2 * BLOCK + 5)
    disk.write("a", 10, b"y")
    inode = disk.file("a")
    disk.fsync_directory("")
    disk.sync_part(inode, 10, 1)
    assert disk.durable() == {"a": (b"x" * 10 + b"y").ljust(BLOCK, b"x") + bytes(BLOCK + 5)}
    assert after(disk, "all") == {"a": (b"x" * 10 + b"y").ljust(2 * BLOCK + 5, b"x")}


def test_syncing_everything_syncs_names_and_contents():
    disk = DiskImage()
    disk.write("d/a", 0, b"a")
    disk.write("b", 0, b"b")
    disk.remove("b")
    disk.sync_all()
    assert disk.pending == 0
    assert after(disk, "none") == {"d/a": b"a"}


def test_overwriting_succeeds_on_a_full_disk():
    disk = DiskImage()
    disk.write("a", 0, bytes(100))
    inode = disk.file("a")
    assert [disk.fits(inode, offset, 60, full=True) for offset in (0, 40, 70, 100, 200)] == [60, 60, 30, 0, 0]
    disk.truncate("a", 4 * BLOCK)
    assert disk.fits(inode, BLOCK, 10, full=True) == 0, "nothing was ever written there"
    disk.write("a", 2 * BLOCK, b"x")
    assert disk.fits(inode, 2 * BLOCK, 2 * BLOCK, full=True) == BLOCK
    disk.allocate(inode, 0, 4 * BLOCK)
    assert disk.fits(inode, 0, 5 * BLOCK, full=True) == 4 * BLOCK


def test_truncation_extends_with_zeros():
    disk = DiskImage()
    disk.write("a", 0, b"ab")
    disk.truncate("a", 5)
    assert disk.read("a") == b"ab\0\0\0"


def test_each_form_of_keep_selects_its_units():
    def files(keep):
        disk = DiskImage()
        for number in range(4):
            disk.write("a", number * SECTOR, bytes([65 + number]) * SECTOR)
        kept = disk.power_loss(keep)
        return kept, disk.read("a")[::SECTOR] if disk.exists("a") else None

    assert files("none") == ((0, 5), None)
    assert files("all") == ((5, 5), b"ABCD")
    assert files("prefix:3") == ((3, 5), b"AB")
    assert files("prefix:99") == ((5, 5), b"ABCD")
    assert files("units:0,2,9") == ((2, 5), b"\0B")
    assert files("units:1,2") == ((2, 5), None)
    assert files("units:") == ((0, 5), None)
    kept = {files(f"subset:{number}")[0][0] for number in range(40)}
    assert len(kept) > 3
    assert files("subset:7") == files("subset:7")


def test_an_empty_write_creates_the_file_and_no_more():
    disk = DiskImage()
    disk.write("a", 100, b"")
    assert disk.read("a") == b""
    disk.write("b", 0, b"xyz")
    disk.write("b", 10, b"")
    assert disk.read("b") == b"xyz"
    assert after(disk, "all") == {"a": b"", "b": b"xyz"}


@pytest.mark.parametrize(("operation", "arguments"), [("write", ("a", -1, b"x")), ("truncate", ("a", -1))])
def test_a_negative_offset_is_rejected(operation, arguments):
    disk = DiskImage()
    disk.write("a", 0, b"abc")
    with pytest.raises(ValueError, match=r"file 'a' has nothing at offset -1"):
        getattr(disk, operation)(*arguments)
    assert disk.read("a") == b"abc"


@pytest.mark.parametrize(
    ("operation", "arguments"),
    [("read", ()), ("size", ()), ("truncate", (0,)), ("fsync", ()), ("rename", ("b",)), ("remove", ())],
)
def test_a_missing_file_raises_file_not_found(operation, arguments):
    with pytest.raises(FileNotFoundError, match="No such file or directory: 'gone'"):
        getattr(DiskImage(), operation)("gone", *arguments)


def test_directories_exist_as_soon_as_a_file_is_in_them():
    disk = DiskImage()
    for name in ("b", "d/x", "d/e/y", "dd"):
        disk.write(name, 0, b"")
    assert disk.list("") == ["b", "d", "dd"]
    assert disk.list("d") == ["e", "x"]
    assert disk.list("d/e") == ["y"]
    assert disk.list("nowhere") == []
    assert not disk.exists("d")
    assert disk.files() == {"b": 0, "d/e/y": 0, "d/x": 0, "dd": 0}


def test_the_surviving_state_is_durable_after_a_power_loss():
    disk = DiskImage()
    disk.write("a", 0, b"one")
    disk.fsync("a")
    disk.fsync_directory("")
    disk.write("a", None, b"two")
    disk.power_loss("none")
    assert disk.pending == 0
    disk.write("a", None, b"three")
    assert disk.read("a") == b"onethree"
    assert after(disk, "none") == {"a": b"one"}


# -- the syntax of `keep` -----------------------------------------------------------------------------


@pytest.mark.slow
@settings(STEADY)
@given(st.text(max_size=20) | st.from_regex(r"(none|all|zeros|prefix|subset|units|unit)(:[-+ 0-9,_a-f]*)?", fullmatch=True))
@example("subset:" + "9" * 60)
@example("prefix:" + "9" * 5000)
@example("units:1,,2")
@example("prefix:٣")
@example("subset:1_0")
def test_any_keep_string_is_parsed_or_rejected_with_a_message(keep):
    disk = DiskImage()
    disk.write("a", 0, b"x" * 2000)
    if re.fullmatch(r"none|all|zeros|(zeros|prefix|subset):\d{1,18}|units:(\d{1,18}(,\d{1,18})*)?", keep, re.ASCII):
        word, numbers = parse_keep(keep)
        again = f"{word}:{','.join(map(str, numbers))}" if ":" in keep else word
        assert parse_keep(again) == (word, numbers)
        assert 0 <= disk.power_loss(keep)[0] <= 5
    else:
        for refuses in (parse_keep, disk.power_loss):
            with pytest.raises(ValueError, match="is not a valid `keep`; use none, all, zeros, zeros:N, prefix:N, ") as caught:
                refuses(keep)
            assert len(str(caught.value)) < 400
        assert disk.pending == 5


# -- behind the Host protocol -------------------------------------------------------------------------


def test_a_program_reads_the_files_of_the_disk_image():
    async def program(host):
        disk = host.disk
        await disk.write("d/a", b"hello")
        await disk.write("d/a", b"J", 0)
        await disk.append("d/a", b" world")
        assert await disk.read("d/a") == b"Jello world"
        await disk.truncate("d/a", 5)
        await disk.rename("d/a", "d/b")
        assert (await disk.exists("d/a"), await disk.exists("d/b")) == (False, True)
        assert await disk.list("d") == ["b"]
        await disk.fsync("d/b")
        await disk.fsync_directory("d")
        with pytest.raises(FileNotFoundError):
            await disk.read("d/a")
        await disk.remove("d/b")
        host.observe(done=True)
        await trio.sleep_forever()

    with open_world(program, trace=True) as world:
        world.advance(1)
        machine = world.machines["n1"]
        assert machine.observed == {"done": True}
        assert machine.disk_operations == 13
        operations = " ".join(event.detail["operation"] for event in world.event_log.trace if event.kind == "disk")
        assert operations == "write write append read truncate rename exists exists list fsync fsync_directory read remove"
        world.kill(machine, keep="none")
        assert machine.disk.files() == {"d/b": 5}


def test_a_cancelled_operation_did_not_happen():
    async def program(host):
        with trio.move_on_after(0) as scope:
            await host.disk.write("a", b"x")
        host.observe(cancelled=scope.cancelled_caught, exists=await host.disk.exists("a"))

    with open_world(program) as world:
        world.advance(1)
        assert world.machines["n1"].observed == {"cancelled": True, "exists": False}


def test_every_operation_is_a_checkpoint():
    order = []

    async def program(host):
        async def other():
            order.append("other")

        async with trio.open_nursery() as nursery:
            nursery.start_soon(other)
            await host.disk.write("a", b"x")
            await host.disk.write("a", b"x")
            order.append("written")

    with open_world(program) as world:
        world.advance(1)
    assert order == ["other", "written"]


def test_a_buffer_that_changes_after_the_write_does_not_change_the_file():
    async def program(host):
        buffer = bytearray(b"before")
        await host.disk.write("a", buffer)
        buffer[:] = b"after!"
        assert await host.disk.read("a") == b"before"
        await host.disk.fsync("a")
        await host.disk.fsync_directory()
        await trio.sleep_forever()

    with open_world(program) as world:
        world.advance(1)
        machine = world.machines["n1"]
        world.kill(machine, keep="none")
        assert machine.disk.read("a") == b"before"


@pytest.mark.parametrize("how", ["append", "write", "truncate"])
def test_a_full_disk_raises_enospc_until_a_file_is_removed(how, monkeypatch):
    piece = 1000
    monkeypatch.setattr("killpoint.sim.disk.CAPACITY", 4 * piece)

    async def program(host):
        for number in range(4):
            await host.disk.append(f"file{number}", bytes(piece))
        with pytest.raises(OSError, match="No space left on device"):
            await {
                "append": lambda: host.disk.append("more", b"x"),
                "write": lambda: host.disk.write("file0", b"x", piece),
                "truncate": lambda: host.disk.truncate("file0", 10**12),
            }[how]()
        await host.disk.write("file0", b"x", 0)
        for number in range(4):
            await host.disk.fsync(f"file{number}")
        await host.disk.remove("file1")
        await host.disk.fsync_directory()
        await host.disk.append("more", b"x")
        host.observe(done=True)

    with open_world(program) as world:
        world.advance(1.0)
        assert world.machines["n1"].observed == {"done": True}

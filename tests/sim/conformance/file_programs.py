"""Programs that use files, directories, locks and memory maps."""

import contextlib
import dbm.dumb
import errno
import fcntl
import filecmp
import glob
import gzip
import io
import logging.handlers
import mailbox
import mmap
import os
import re
import shutil
import sqlite3
import stat
import struct
import tarfile
import tempfile
import time
import warnings
import zipfile
from mmap import mmap as imported_mmap
from pathlib import Path

import numpy as np
import trio
from both_kernels import attempt, differs, same

RW = os.O_RDWR | os.O_CREAT


def make(name, content=b"0123456789"):
    Path(name).write_bytes(content)
    return name


def mode_of(path, **options):
    return stat.filemode(os.stat(path, **options).st_mode)


def describe_error(function, *args):
    try:
        function(*args)
    except OSError as error:
        return type(error), str(error), error.filename, error.filename2
    return None


# -- file objects -------------------------------------------------------------------------------------


@same
def position_in_each_mode():
    found = []
    for mode in ("rb", "r+b", "ab", "a+b", "a", "wb", "w+b"):
        for buffering in (-1, 0) if "b" in mode else (-1,):
            with open(make("f"), mode, buffering) as file:
                found += [file.mode, file.name, file.tell(), attempt(file.read, 2)]
                found += [attempt(file.write, b"xy" if "b" in mode else "xy"), file.tell(), file.seek(1), file.tell()]
            found += [Path("f").read_bytes(), attempt(file.tell)]
    return found


@same
def invalid_arguments_of_open():
    make("f")
    modes = [attempt(open, "f", mode) for mode in ("", "rw", "rbb", "rbt", "q", "x")]
    return modes, attempt(open, "f", "rb", encoding="ascii"), attempt(open, "f", buffering=0), attempt(open, "f", closefd=False)


@same
def invalid_paths():
    return [attempt(os.stat, path) for path in ("", "a\0b", None, 1.5, "x" * 255, "x" * 256, "a/" * 2048)], attempt(open, ".")


@same
def errors_name_the_paths():
    calls = [(os.stat, Path("no")), (open, Path("no")), (os.rename, "no", b"b"), (os.link, make("f"), "f"), (os.listdir, b"f")]
    return [describe_error(*call) for call in (*calls, (os.mkdir, "f/x"), (os.symlink, "a", "f"), (os.rmdir, "f"))]


@same
def buffered_data_reach_the_file():
    with open("f", "wb") as file:
        sizes = [file.write(b"x" * 100) and os.path.getsize("f"), file.write(b"x" * 200_000) and os.path.getsize("f") > 0]
    return sizes, os.path.getsize("f")


@same
def file_object_over_a_descriptor():
    descriptor = os.open(make("f"), os.O_RDWR)
    with open(descriptor, "ab", closefd=False) as file:
        found = [file.tell(), file.name == descriptor, file.write(b"!")]
    with os.fdopen(descriptor, "rb") as file:
        found += [file.seek(8), file.read()]
    return found, attempt(os.fstat, descriptor)


@same
def raw_file_objects():
    with io.FileIO("f", "x+") as file:
        found = [isinstance(file, io.FileIO), file.mode, file.write(b"abcdef"), file.truncate(4), file.tell(), file.seek(1), file.readall()]
        found += [attempt(file.write, "text"), attempt(file.write, 3), attempt(file.seek, -9), file.isatty()]
    with open("f", "rb") as file:
        return found, isinstance(file.raw, io.FileIO), attempt(file.raw.write, b"x"), attempt(file.raw.truncate)


@same
def dropped_file_is_flushed_and_closed():
    with warnings.catch_warnings(action="ignore", category=ResourceWarning):
        open("f", "w").write("text")
        return Path("f").read_text(), attempt(os.fstat, open("f", "rb", buffering=0).fileno())


# -- descriptors --------------------------------------------------------------------------------------


@same
def duplicates_share_offset_and_status_flags():
    first = os.open(make("f"), os.O_RDWR)
    second, third = os.dup(first), os.open("other", RW)
    found = [os.read(first, 2), os.read(second, 2), os.dup2(first, third) == third, os.read(third, 2)]
    fcntl.fcntl(second, fcntl.F_SETFL, os.O_APPEND | os.O_NONBLOCK | os.O_WRONLY)
    found += [fcntl.fcntl(first, fcntl.F_GETFL), os.get_blocking(third), os.write(first, b"!"), os.lseek(third, 0, os.SEEK_CUR)]
    fourth = fcntl.fcntl(first, fcntl.F_DUPFD, first + 20)
    found += [fourth - first, [(os.get_inheritable(each), fcntl.fcntl(each, fcntl.F_GETFD)) for each in (first, second, third, fourth)]]
    fcntl.fcntl(first, fcntl.F_SETFD, 0)
    found += [os.get_inheritable(first), os.get_inheritable(second), attempt(fcntl.fcntl, first, 9999)]
    found += [os.close(first), os.pread(second, 20, 0)]
    return found, [attempt(os.close, each) for each in (first, second, third, fourth)]


@same
def lowest_descriptor_is_reused():
    first, second, third = (os.open(name, RW) for name in "abc")
    os.close(second)
    os.close(first)
    again = [os.open("a", RW), os.dup(third)]
    return again == [first, second], [os.close(each) for each in (*again, third)]


@same
def vectors_and_copies():
    with open(make("a"), "rb", buffering=0) as source, open("b", "w+b", buffering=0) as target:
        one, two = source.fileno(), target.fileno()
        buffers = [bytearray(3), bytearray(20)]
        found = [os.writev(two, [b"ab", b"c"]), os.sendfile(two, one, None, 4), os.sendfile(two, one, 8, 9), source.tell(), target.tell()]
        found += [os.pwritev(two, [b"X", b"Y"], 1), os.preadv(two, buffers, 0), os.readv(one, buffers[:1]), buffers]
        return found, attempt(os.posix_fallocate, one, 0, 1), os.posix_fallocate(two, 20, 5), os.fstat(two).st_size


@same
def devices():
    with open(os.devnull, "r+b") as null, open("/dev/zero", "rb") as zero, open("/dev/urandom", "rb") as entropy:
        return null.write(b"x"), null.flush(), null.read(), zero.read(3), len(entropy.read(5)), mode_of(os.devnull), attempt(os.fsync, null)


@same
def full_device():
    with open("/dev/full", "r+b", buffering=0) as full:
        return full.read(2), attempt(full.write, b"x")


@same
def closed_descriptor():
    descriptor = os.open("f", RW)
    os.close(descriptor)
    calls = [(fcntl.flock, fcntl.LOCK_UN), (fcntl.lockf, fcntl.LOCK_UN), (fcntl.fcntl, fcntl.F_GETFD), (os.read, 1), (os.ftruncate, 0)]
    return [attempt(call, descriptor, argument) for call, argument in calls]


# -- names and metadata -------------------------------------------------------------------------------


@same
def open_files_follow_a_renamed_directory():
    os.makedirs("old/sub")
    with open("old/sub/f", "w") as file:
        folder = os.open("old", os.O_RDONLY | os.O_DIRECTORY)
        os.chdir("old/sub")
        os.rename("../../old", "../../new")
        file.write("x")
    found = [os.getcwd().split("/")[-2:], os.getcwdb().split(b"/")[-1], os.stat("sub/f", dir_fd=folder).st_size, os.remove("f")]
    os.rmdir("sub", dir_fd=folder)
    found += [attempt(os.getcwd), attempt(open, "g", "w"), attempt(os.mkdir, "g"), os.fchdir(folder), os.listdir(), os.listdir(folder)]
    return found, os.close(folder)


@same
def link_counts():
    with open(make("a"), "rb") as file:
        os.link("a", "b")
        counts = [os.stat("b").st_nlink, os.path.samefile("a", "b"), os.rename("a", "b"), sorted(os.listdir())]
        for name in "ab":
            os.remove(name)
            counts.append(os.fstat(file.fileno()).st_nlink)
        return counts, file.read()


@same
def symbolic_links():
    os.makedirs("releases/1")
    os.symlink("releases/1", "next")
    os.replace("next", "current")
    os.symlink(os.path.abspath("current/../f"), "absolute")
    os.symlink("loop", "loop")
    make("absolute")
    found = [os.readlink(b"current"), os.path.relpath(os.path.realpath("absolute")), mode_of("current", follow_symlinks=False)]
    found += [os.lstat("current").st_size, attempt(os.stat, "loop"), attempt(os.open, "absolute", os.O_NOFOLLOW), os.path.lexists("loop")]
    with os.scandir() as entries:
        kinds = sorted((each.name, attempt(each.is_dir), attempt(each.is_file), each.is_symlink()) for each in entries)
    return found, kinds


@same
def modes_and_umask():
    found = [mode_of(make("plain")), os.umask(0o077), mode_of(make("private")), os.mkdir("folder"), mode_of("folder"), os.umask(0o022)]
    descriptor = os.open("key", RW, 0o640)
    found += [mode_of("key"), os.access("key", os.X_OK), os.fchmod(descriptor, 0o1710), mode_of("key"), os.access("key", os.X_OK)]
    return found, os.stat("key").st_uid == os.getuid(), os.close(descriptor)


@same
async def modification_times():
    os.mkdir("d")
    actions = [
        lambda: make("d/f"),
        lambda: Path("d/f").read_bytes(),
        lambda: os.truncate("d/f", 3),
        lambda: os.chmod("d/f", 0o600),
        lambda: os.link("d/f", "d/g"),
        lambda: os.rename("d/g", "h"),
        lambda: os.utime("d/f"),
    ]
    found, before = [], None
    for action in actions:
        await trio.sleep(0.025)
        action()
        now = [getattr(os.stat(path), f"st_{kind}time_ns") for path in ("d", "d/f") for kind in "mc"]
        found.append(before and [new > old for new, old in zip(now, before, strict=True)])
        before = now
    return found


@same
def times_that_are_set():
    os.utime(make("f"), ns=(1_600_000_000_123_456_789, 1_700_000_000_987_654_321))
    os.mkdir("d")
    os.utime("d", (1.5, 2.25))
    shutil.copy2("f", "g")
    times = [(each.st_mtime_ns, each[stat.ST_MTIME]) for each in map(os.stat, "fdg")]
    return times, os.stat("d").st_atime, attempt(os.utime, "f", [1, 2]), attempt(os.utime, "no")


@same
def rewriting_an_empty_file_updates_its_time():
    os.utime(make("f", b""), (1, 2))
    return os.stat(make("f", b"")).st_mtime > 2


@same
def set_group_id_directory():
    os.mkdir("d")
    os.chown("d", -1, 9 if os.geteuid() == 0 else os.getegid())
    os.chmod("d", 0o2755)
    os.mkdir("d/e")
    return [(mode_of(path), os.stat(path).st_gid == os.stat("d").st_gid) for path in ("d/e", make("d/e/f"))]


@same
def paths_as_bytes():
    os.makedirs(b"d/\xff")
    make("d/f")
    with os.scandir(b"d") as entries:
        listed = sorted((each.name, each.path, isinstance(each, os.DirEntry)) for each in entries)
    return listed, sorted(os.listdir("d")), sorted(os.walk(b"d")), sorted(glob.glob(b"d/*"))


@same
def listings_are_stable():
    for number in (*range(0, 40, 2), *range(1, 40, 2)):
        make(f"{number:03}")
    return len(os.listdir()), os.listdir() == os.listdir() == [entry.name for entry in os.scandir()]


@same
def limits():
    return [attempt(os.pathconf, ".", name) for name in ("PC_NAME_MAX", "PC_PATH_MAX", "PC_NONSENSE")], os.statvfs(".").f_namemax


# -- locks --------------------------------------------------------------------------------------------


@same
def whole_file_locks():
    def take(descriptor, kind):
        return attempt(fcntl.flock, descriptor, kind | fcntl.LOCK_NB)

    found = []
    for path, flags in (("f", RW), (".", os.O_RDONLY)):
        one, two = os.open(path, flags), os.open(path, flags)
        copy = os.dup(one)
        found += [take(one, fcntl.LOCK_SH), take(two, fcntl.LOCK_SH), take(two, fcntl.LOCK_EX), take(copy, fcntl.LOCK_EX), os.close(one)]
        found += [take(two, fcntl.LOCK_SH), os.close(copy), take(two, fcntl.LOCK_EX), take(two, 0), os.close(two)]
    return found


def record_lock(descriptor, command, kind, start=0, length=0):
    answer = attempt(fcntl.fcntl, descriptor, command, struct.pack("hhqqi4x", kind, os.SEEK_SET, start, length, 0))
    return answer if isinstance(answer, str) else struct.unpack("hhqqi4x", answer)[:4]


@same
def record_locks():
    one, two, reading = os.open("f", RW), os.open("f", RW), os.open("f", os.O_RDONLY)
    found = [fcntl.lockf(one, fcntl.LOCK_EX, 10), fcntl.lockf(two, fcntl.LOCK_EX | fcntl.LOCK_NB, 10, 10)]
    fcntl.lockf(two, fcntl.LOCK_UN, 2, 4)
    found += [record_lock(two, fcntl.F_OFD_GETLK, fcntl.F_RDLCK, start, 1) for start in (0, 4, 7)]
    found += [record_lock(two, fcntl.F_GETLK, fcntl.F_WRLCK), record_lock(two, fcntl.F_OFD_SETLK, fcntl.F_WRLCK)]
    found += [attempt(fcntl.lockf, reading, fcntl.LOCK_EX), os.close(reading), record_lock(two, fcntl.F_OFD_SETLK, fcntl.F_WRLCK, 5)]
    found += [attempt(os.lockf, one, os.F_TLOCK, 0), attempt(os.lockf, one, os.F_TEST, 0), os.lockf(one, os.F_TLOCK, 5), os.close(two)]
    return found, os.lockf(one, os.F_TLOCK, 0), os.close(one)


@same
async def locks_wait_in_threads():
    events = []

    def hold(lock, name):
        with open("f", "r+b") as file:
            lock(file)
            events.append(name)

    for lock in (lambda file: fcntl.flock(file, fcntl.LOCK_EX), lambda file: record_lock(file, fcntl.F_OFD_SETLKW, fcntl.F_WRLCK)):
        async with trio.open_nursery() as nursery:
            with open(make("f"), "r+b") as first:
                lock(first)
                for _ in range(2):
                    nursery.start_soon(trio.to_thread.run_sync, hold, lock, "acquired")
                await trio.sleep(0.05)
                events.append("released")
    return events


# -- memory maps --------------------------------------------------------------------------------------


@same
def maps_and_files_see_each_other():
    with open(make("f"), "r+b", buffering=0) as file, mmap.mmap(file.fileno(), 0) as shared:
        reader = imported_mmap(file.fileno(), 4, access=mmap.ACCESS_READ)
        with reader, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as private:
            private[0] = ord("p")
            shared[1:3] = b"ab"
            found = [reader[:], private[0], attempt(reader.write, b"x"), memoryview(reader).readonly, isinstance(reader, mmap.mmap)]
            os.pwrite(file.fileno(), b"W", 3)
            found += [reader[:], re.search(b"b.", shared).span(), reader.size(), list(reader)]
        struct.pack_into("2s", shared, 8, b"yz")
        found += [Path("f").read_bytes(), shared.flush(), shared.resize(5000), shared.seek(4998), shared.write(b"!!")]
        shared.move(0, 4998, 1)
    return found, Path("f").read_bytes(), attempt(shared.size)


@same
def map_outlives_its_descriptor():
    with open(make("f", bytes(8192)), "r+b") as file:
        mapped = mmap.mmap(file.fileno(), 10, offset=4096)
    memoryview(mapped)[:2] = b"hi"
    del mapped
    return Path("f").read_bytes().find(b"hi")


@same
def invalid_maps():
    with open(make("f"), "rb") as reading, open("f", "ab") as writing, open("empty", "w+b") as empty:
        calls = [(reading, 0, {}), (writing, 0, {}), (empty, 0, {}), (reading, 11, {}), (reading, -1, {}), (reading, 1, {"offset": 1})]
        return [attempt(mmap.mmap, file.fileno(), length, **options) for file, length, options in calls]


# -- the standard library on top ----------------------------------------------------------------------


@same
def copying_moving_and_removing_trees():
    os.makedirs("a/b")
    os.chmod(make("a/b/f"), 0o600)
    os.symlink("b/f", "a/link")
    shutil.copytree("a", "copy", symlinks=True)
    shutil.move("copy", "moved")
    found = [filecmp.cmp("a/link", "moved/link", shallow=False), mode_of("moved/b/f"), os.path.islink("moved/link"), shutil.rmtree("a")]
    walked = sorted((path, sorted(folders), sorted(files)) for path, folders, files, _ in os.fwalk())
    return found, walked, sorted(map(str, Path().rglob("*")))


@same
def temporary_files():
    with tempfile.TemporaryFile(dir=".") as unnamed, tempfile.NamedTemporaryFile(dir=".") as named:
        with tempfile.TemporaryDirectory(dir=".") as folder:
            found = [unnamed.write(b"x"), mode_of(named.name), mode_of(folder), len(os.listdir()), bool(make(f"{folder}/f"))]
    return found, os.listdir()


@same
def archives():
    os.mkdir("d")
    os.link(make("d/f"), "d/g")
    os.symlink("f", "d/s")
    with tarfile.open("t.tar.gz", "w:gz") as archive:
        archive.add("d")
    with tarfile.open("t.tar.gz") as archive:
        members = [(each.name, each.type, each.mode, each.linkname) for each in archive]
    for name in "ab":
        with zipfile.ZipFile("z.zip", "a") as archive, gzip.open("g.gz", "at") as text:
            archive.writestr(name, name)
            text.write(name)
    with zipfile.ZipFile("z.zip") as archive:
        return members, archive.namelist(), gzip.decompress(Path("g.gz").read_bytes())


@same
def mailboxes_and_databases():
    maildir, mbox = mailbox.Maildir("maildir"), mailbox.mbox("mbox")
    mbox.lock()
    for box in (maildir, mbox):
        box.add("Subject: hello\n\ntext")
    mbox.close()
    for key in "ab":
        with dbm.dumb.open("db") as database:
            database[key] = key * 600
            keys = sorted(database)
    return [message["subject"] for message in maildir], sorted(os.listdir()), keys


@same
def log_rotates_by_the_size_of_an_existing_file():
    handler = logging.handlers.RotatingFileHandler(make("log"), maxBytes=15, backupCount=2)
    for word in ("first", "second"):
        handler.emit(logging.makeLogRecord({"msg": word}))
    handler.close()
    return {name: Path(name).read_text() for name in os.listdir()}


@same
def numpy_files():
    np.save("a.npy", np.arange(2000))
    mapped = np.load("a.npy", mmap_mode="r+")
    mapped[1] = 7
    mapped.flush()
    return np.load("a.npy").tolist(), Path("a.npy").read_bytes()


# -- intended differences -----------------------------------------------------------------------------


@differs(in_host=True)
def descriptor_numbers():
    with open("f", "w") as file:
        return file.fileno() > 1_000_000


@differs(in_host=128 * 2**20)
def disk_size():
    return shutil.disk_usage(".").total


@differs(in_host="ENOSPC")
def huge_sparse_file():
    return attempt(os.truncate, make("f"), 2**30)


@differs(in_host=False)
def access_time():
    os.utime(make("f"), (1, 2))
    Path("f").read_bytes()
    return os.stat("f").st_atime > 1


@differs(in_host=errno.errorcode[errno.EOPNOTSUPP])
def unnamed_file():
    return attempt(lambda: os.close(os.open(".", os.O_TMPFILE | os.O_RDWR)))


@differs(in_host=3)
def unaligned_direct_write():
    def write():
        with open(os.open("f", RW | os.O_DIRECT), "wb", buffering=0) as file:
            return file.write(b"abc")

    return attempt(write)


@differs(in_host=False)
def descriptor_in_an_extension():
    return attempt(np.arange(3).tofile, "f") is None


@differs(in_host="RuntimeError")
def named_pipe():
    return attempt(os.mkfifo, "pipe")


@differs(in_host=False)
def process_file_system():
    return os.path.exists("/proc/self/maps")


@differs(in_host=errno.errorcode[errno.EDEADLK])
async def lock_wait_in_event_loop():
    started = []

    def unlock_later():
        started.append(True)
        time.sleep(0.1)
        fcntl.flock(first, fcntl.LOCK_UN)

    with open("f", "w") as first, open("f", "w") as second:
        fcntl.flock(first, fcntl.LOCK_EX)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(trio.to_thread.run_sync, unlock_later)
            while not started:  # a blocked loop would never start the thread
                await trio.sleep(0.02)
            return attempt(fcntl.flock, second, fcntl.LOCK_EX)


@same
def too_many_buffers():
    with open(make("f"), "r+b", buffering=0) as file:
        number, batches = file.fileno(), [[bytearray(1) for _ in range(count)] for count in (1024, 1025)]
        positioned = [attempt(call, number, batch, 0) for call in (os.pwritev, os.preadv) for batch in batches]
        return positioned, [attempt(call, number, batch) for call in (os.readv, os.writev) for batch in batches]


@same
def memory_is_another_mount():
    with tempfile.TemporaryDirectory(dir="/dev/shm") as folder:
        inside = make(f"{folder}/f")
        crossing = [attempt(call, *pair) for call in (os.replace, os.link) for pair in ((inside, "g"), (make("f"), f"{folder}/g"))]
        devices = os.stat(inside).st_dev == os.stat("/dev/shm").st_dev != os.stat("f").st_dev
        os.rename(inside, f"{folder}/h")
        return crossing, devices, Path(shutil.move(f"{folder}/h", "h")).read_bytes(), os.listdir(folder)


@same
def sqlite_index_file():
    os.mkdir("data")
    with contextlib.closing(sqlite3.connect("data/a.db")) as database:
        database.executescript("pragma journal_mode = wal; create table t (x)")
        seen = [sorted(os.listdir("data")), database.execute("pragma mmap_size").fetchall()]
        shutil.copytree("data", "copy")
    seen += [os.listdir("data"), sorted(os.listdir("copy"))]
    with contextlib.closing(sqlite3.connect("data/a.db")) as database:
        database.execute("insert into t values (1)")
        os.rename("data/a.db-shm", "index")
        seen += [sorted(os.listdir("data")), os.remove("index")]
    with contextlib.closing(sqlite3.connect("data/a.db")) as database:
        database.execute("insert into t values (1)")
        shutil.rmtree("data")
    return seen


@differs(in_host=b"0")
def private_map_after_a_write():
    with open(make("f"), "r+b") as file, mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY) as private:
        os.pwrite(file.fileno(), b"x", 0)
        return private[:1]


@differs(in_host=b"\0")
def map_beyond_the_end():
    with open(make("f"), "r+b") as file, mmap.mmap(file.fileno(), 0) as mapped, open("copy", "wb", buffering=0) as copy:
        file.truncate(0)
        return attempt(lambda: copy.write(mapped) and Path("copy").read_bytes()[:1])  # the kernel's own read gives EFAULT, not SIGBUS


@differs(in_host=(0, b"0123456789"))
def permissions():
    os.chmod(make("f"), 0)
    return os.geteuid(), attempt(Path("f").read_bytes)

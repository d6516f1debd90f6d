"""The simulated and the real `host.disk` treat every spelling of a path as `os` does."""

# ruff: noqa: PTH104, PTH112, PTH113, PTH208  # pathlib would normalize the spellings
import os
import re
from contextlib import closing, suppress
from itertools import product
from pathlib import Path

import pytest
import trio

from killpoint import Scenario, Session
from killpoint.real.disk import RealDisk

FILES = ("f", "d/f", "d/d/f", "..f")
NAMES = ("f", "d", "new", ".", "..", "", "..f")
SPELLINGS = ["/".join(parts) for length in (1, 2, 3) for parts in product(NAMES, repeat=length) if parts[0]]
SPELLINGS = [path for path in SPELLINGS if os.path.normpath(path).split("/")[0] != ".."]
SPELLINGS = [*SPELLINGS[:: 1 if os.environ.get("MORE_CASES") else 5], ".", Path("d/f"), "a\0"]


def use(path, flags, action):
    descriptor = os.open(path, flags)
    try:
        return action(descriptor)
    finally:
        os.close(descriptor)


def rename_file(path):
    use(path, os.O_RDWR, id)
    os.rename(path, "moved")


def sync_directory(path):
    with suppress(FileNotFoundError):
        use(path, os.O_DIRECTORY, os.fsync)


def skip_missing(path):
    """Return the path for `os`, which cannot leave a missing directory with `..`."""
    found = re.fullmatch(r"(.*?)([^/]*[a-z])[/.]*?/\.\.(/.*|)", str(path))
    if found and os.path.isdir(found[1] or ".") and not Path(found[1], found[2]).exists():
        return f"{found[1]}.{found[3]}"
    return path


METHODS = {
    "read": (lambda disk, path: disk.read(path), lambda path: use(path, os.O_RDONLY, lambda file: os.read(file, 99))),
    "write": (lambda disk, path: disk.write(path, b"x"), lambda path: put(path, 0)),
    "append": (lambda disk, path: disk.append(path, b"x"), lambda path: put(path, os.O_APPEND)),
    "truncate": (lambda disk, path: disk.truncate(path, 2), lambda path: os.truncate(path, 2)),
    "fsync": (lambda disk, path: disk.fsync(path), lambda path: use(path, os.O_RDONLY, os.fsync)),
    "fsync_directory": (lambda disk, path: disk.fsync_directory(path), sync_directory),
    "rename from": (lambda disk, path: disk.rename(path, "moved"), rename_file),
    "rename to": (lambda disk, path: disk.rename("f", path), lambda path: os.rename("f", make_parent(path))),
    "remove": (lambda disk, path: disk.remove(path), os.remove),
    "exists": (lambda disk, path: disk.exists(path), lambda path: os.path.isfile(os.path.realpath(path) and path)),
    "list": (lambda disk, path: disk.list(path), lambda path: sorted(os.listdir(path)) if os.path.isdir(path) or path == "a\0" else []),
}


def make_parent(path):
    if ".." not in Path(path).parts and not Path(path).parent.exists():
        Path(path).parent.mkdir(parents=True)
    return path


def put(path, flags):
    use(make_parent(path), os.O_WRONLY | os.O_CREAT | flags, lambda file: os.write(file, b"x"))


async def attempt(disk, call, path):
    for name in FILES:
        await disk.write(name, name.encode())
    try:
        result = call(disk, path)
        return await result if hasattr(result, "__await__") else result
    except (OSError, ValueError) as error:
        return type(error)


def simulate(program):
    """Return the result of a program, its files, and the durable ones."""
    results = []

    async def main(host):
        results.append(await program(host.disk))

    class One(Scenario):
        hosts = {"n1": main}  # noqa: RUF012

    with closing(Session(One)) as session:
        session.advance_to(1.0)
        image = session.world.machines["n1"].disk
        return results[0], {name: image.read(name) for name in image.files()}, set(image.durable())


def run_for_real(root, call, path, monkeypatch):
    root.mkdir()
    monkeypatch.chdir(root)
    result = trio.run(attempt, RealDisk(root, lambda *_: None), call, path)
    return result, {str(file.relative_to(root)): file.read_bytes() for file in root.rglob("*") if file.is_file()}


@pytest.mark.medium
@pytest.mark.parametrize("method", METHODS)
def test_each_method_agrees_with_os(method, tmp_path, monkeypatch):
    call, reference = METHODS[method]
    for number, path in enumerate(SPELLINGS):
        expected, files = run_for_real(tmp_path / f"os{number}", lambda _, path: reference(skip_missing(path)), path, monkeypatch)
        real = run_for_real(tmp_path / f"real{number}", call, path, monkeypatch)
        simulated = simulate(lambda disk, path=path: attempt(disk, call, path))[:2]
        # A new file with the spelling of a directory is wrong in several ways, and systems differ in the error that they choose.
        any_error = method in ("write", "append", "rename to") and str(path).split("/")[-1] in ("", ".", "..")
        for result, left in (real, simulated):
            assert left == files, path
            assert issubclass(result, OSError) if any_error else result == expected, (path, expected, real, simulated)


@pytest.mark.parametrize(("folder", "durable"), [(".", "f"), ("/", "f"), ("d/..", "f"), ("d/", "d/f"), ("./d//.", "d/f")])
def test_each_spelling_syncs_its_directory(folder, durable):
    async def program(disk):
        await disk.write("f", b"")
        await disk.write("d/f", b"")
        await disk.fsync_directory(folder)

    assert durable in simulate(program)[2]


def test_a_directory_can_be_synced_after_its_last_file_is_removed(tmp_path):
    async def program(disk):
        await disk.write("d/f", b"")
        await disk.fsync_directory("d")
        await disk.remove("./d/f")
        await disk.fsync_directory("d/")

    assert simulate(program) == (None, {}, set())
    trio.run(program, RealDisk(tmp_path, lambda *_: None))

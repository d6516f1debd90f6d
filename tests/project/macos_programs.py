"""Tests that `test_platforms.py` runs under the imitation of macOS."""

import asyncio
import os
import select
import selectors
import shutil
import socket
import stat
import sys
import tempfile
import threading
import urllib.request
from pathlib import Path
from selectors import DefaultSelector

import pytest
import trio
from macos_imitation import REAL_PROXY

from killpoint import Scenario, Session

in_host = pytest.mark.killpoint(examples=2)
SELECTOR_FROM_IMPORT = DefaultSelector()


def play(main):
    return Session(type("System", (Scenario,), {"hosts": {"a": main}})).finish()


def test_the_libraries_take_their_branches_for_macos():
    assert sys.platform == "darwin"
    assert shutil._HAS_FCOPYFILE
    assert selectors.DefaultSelector is selectors.KqueueSelector
    assert hasattr(trio.lowlevel, "current_kqueue")
    assert urllib.request.getproxies_macosx_sysconf() == {"http": REAL_PROXY}


@in_host
@pytest.mark.parametrize("copy", [shutil.copyfile, shutil.copy2])
@pytest.mark.parametrize("size", [0, 200_000])
def test_a_file_is_copied(copy, size):
    Path("first").write_bytes(b"x" * size)
    copy("first", "second")
    assert Path("second").read_bytes() == b"x" * size


@in_host
def test_a_real_file_is_copied_to_the_disk():
    shutil.copy2(shutil.__file__, "copy")
    assert Path("copy").read_bytes() == Path(shutil.__file__).read_bytes()


@in_host
def test_a_path_is_copied():
    Path("first").write_text("content")
    assert Path("first").copy("second", preserve_metadata=True).read_text() == "content"


@in_host
def test_a_tree_is_copied_with_its_flags_and_removed():
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "file").touch()
        Path(folder, "link").symlink_to("file")
        os.chflags(Path(folder, "file"), stat.UF_NODUMP)
        os.lchflags(Path(folder, "link"), stat.UF_HIDDEN)
        shutil.copytree(folder, "copy", symlinks=True)
    assert Path("copy/file").stat().st_flags == stat.UF_NODUMP
    assert Path("copy/link").lstat().st_flags == stat.UF_HIDDEN
    assert 0 < Path("copy/file").stat().st_birthtime <= Path("copy/file").stat().st_ctime


@in_host
def test_a_socket_has_the_fields_of_a_file():
    with socket.socket() as sock:
        assert os.fstat(sock.fileno()).st_flags == 0


@in_host
def test_a_host_has_no_system_proxy():
    assert urllib.request.getproxies_macosx_sysconf() == sys.modules["_scproxy"]._get_proxies() == {}
    assert not urllib.request.proxy_bypass_macosx_sysconf("printer.local")


@in_host
def test_an_imported_default_selector_follows_its_sockets():
    near, far = socket.socketpair()
    with near, far, DefaultSelector() as selector:
        selector.register(near, selectors.EVENT_READ | selectors.EVENT_WRITE)
        assert [events for _, events in selector.select(0)] == [selectors.EVENT_WRITE]
        selector.modify(near, selectors.EVENT_READ)
        assert selector.select(100) == []
        threading.Timer(100, far.close).start()
        assert [events for _, events in selector.select()] == [selectors.EVENT_READ]
        near.close()
        selector.unregister(near)
        assert selector.select(0) == []


@in_host
def test_asyncio_runs_on_its_default_selector():
    async def echo(reader, writer):
        writer.write(await reader.readexactly(500_000))
        writer.close()

    async def main():
        assert isinstance(asyncio.get_running_loop()._selector, selectors.KqueueSelector)
        async with await asyncio.start_server(echo, "127.0.0.1", 7000):
            reader, writer = await asyncio.open_connection("127.0.0.1", 7000)
            writer.write(bytes(500_000))
            assert len(await reader.read()) == 500_000
            writer.close()

    asyncio.run(main())


def protect_a_file(host):
    Path("file").touch()
    os.chflags("file", stat.UF_IMMUTABLE)


@pytest.mark.parametrize(
    ("main", "message"),
    [
        (protect_a_file, "does not support flags that make a file immutable"),
        (lambda host: select.kqueue(), "has no kqueue: use selectors.DefaultSelector"),
        (lambda host: SELECTOR_FROM_IMPORT.select(0), "created outside the simulation, such as at import"),
        (lambda host: SELECTOR_FROM_IMPORT.register(socket.socket(), selectors.EVENT_READ), "created outside the simulation"),
    ],
)
def test_the_rest_is_refused(main, message):
    record = play(main)
    assert record.status != "valid"
    assert message in str(record.verdicts)

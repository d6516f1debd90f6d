"""The library's descriptors do not count toward a program's limit on open files."""

import resource
import subprocess
import sys

import pytest
from process_runs import play, printed

pytestmark = [pytest.mark.slow, pytest.mark.smoke]

FILLS = """
import os, resource, socket, sys, threading
def fill(create):
    files = []
    try:
        while True: files.append(create())
    except OSError as error:
        print(len(files), error.errno, flush=True)
    return files

for limit in (40, 1024, 1700):
    stop = threading.Event()
    threads = [threading.Thread(target=stop.wait) for _ in range(10)]
    resource.setrlimit(resource.RLIMIT_NOFILE, (limit, 2000))
    for thread in threads[1:]: thread.start()
    files = fill(lambda: os.dup(0))
    threads[0].start()
    os.close(files.pop())
    files += fill(lambda: socket.socket().detach())
    stop.set()
    for thread in threads: thread.join()
    for file in files: os.close(file)
    if not os.fork():
        fill(lambda: os.dup(0))
        os._exit(0)
    os.wait()
if len(sys.argv) == 1:
    os.execv(sys.executable, [sys.executable, __file__, "again"])
"""


@pytest.mark.skipif(resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 2048, reason="the real limit on open files is too low")
def test_a_program_gets_as_many_descriptors_as_on_linux(script, tmp_path):
    program = script(FILLS)
    expected = subprocess.check_output([sys.executable, tmp_path / "project/main.py"], text=True).splitlines()
    assert printed(play({"a": program}))[: len(expected)] == expected


def test_the_path_to_the_hosts_folder_shows_in_no_long_address_and_no_link(script):
    source = """
        import os, socket
        listener, path = socket.socket(socket.AF_UNIX), "/run/".ljust(90, "x")
        listener.bind(path), listener.listen(), socket.socket(socket.AF_UNIX).connect(path)
        os.symlink(path, "link")
        print(listener.getsockname() == path, os.lstat("link").st_size)
    """
    assert printed(play({"a": script(source, preload=False)})) == ["True 90"]

"""A script with `process = True` is swept as a process host, so the files of native code count."""

import subprocess
import sys

import pytest

pytestmark = [pytest.mark.slow, pytest.mark.skipif(sys.platform != "linux", reason="process hosts need Linux")]

SCRIPT = """
import ctypes
import os

process = True


def main():
    libc = ctypes.CDLL(None)
    descriptor = libc.creat(b"TARGET", 0o600)
    libc.write(descriptor, b"weights", 7)
    libc.fsync(descriptor)
    os.replace("TARGET", "model")
    os.fsync(os.open(".", os.O_RDONLY))
    print("saved")


def check(printed):
    if printed or os.path.exists("model"):
        assert open("model").read() == "weights"
"""


def sweep(folder, source):
    (folder / "save.py").write_text(source)
    command = [sys.executable, "-m", "killpoint", "crashes", "save.py", "--jobs", "1", "--fail-fast"]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def test_a_plain_save_from_c_fails(tmp_path):
    result = sweep(tmp_path, SCRIPT.replace("TARGET", "model"))
    assert (result.returncode, "save.py:20 in check" in result.stdout) == (1, True), result


def test_an_atomic_save_from_c_passes(tmp_path):
    result = sweep(tmp_path, SCRIPT.replace("TARGET", "draft"))
    assert result.returncode == 0, result


THREADS = """
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from trio import sleep

process = True
idle = ThreadPoolExecutor()


def save():
    time.sleep(0.2)
    Path("model").write_text("weights")


def delegate():
    time.sleep(0.1)
    threading.Thread(target=save).start()


async def main():
    await sleep(0.1)
    idle.submit(int)
    threading.Thread(target=delegate).start()
    print("incomplete", end="")


def check(printed):
    assert not printed
    if Path("model").exists() and not Path("model").read_text():
        return "the model is empty"
"""


def test_the_work_of_a_thread_s_thread_is_swept(tmp_path):
    result = sweep(tmp_path, THREADS)
    assert (result.returncode, "the model is empty" in result.stdout) == (1, True), result

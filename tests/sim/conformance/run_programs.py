"""Print a line with the name and the result of each program in the arguments.  Each gets a process and an empty folder of its own."""

import os
import sys
import tempfile

import file_programs  # noqa: F401  # registers its programs
import process_programs  # noqa: F401
import socket_and_clock_programs  # noqa: F401
from both_kernels import DIFFERENT, SAME, WITH_PROCESSES, run_on_linux

PROGRAMS = SAME | WITH_PROCESSES | {name: program for name, (program, _) in DIFFERENT.items()}


def print_result(name):
    folder = tempfile.mkdtemp()
    try:
        print(name, ascii(run_on_linux(PROGRAMS[name], folder)), flush=True)
    except Exception as error:
        print(name, "raised", ascii(error), flush=True)


if __name__ == "__main__":
    for name in sys.argv[1:]:
        if os.fork() == 0:
            print_result(name)
            os._exit(0)
        os.wait()

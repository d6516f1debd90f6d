"""Find out where a stuck process is.  The signals for that disturb it, so its run must end afterwards."""

import mmap
import os
import signal
import struct
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from .protocol import DUMP_SIGNAL
from .stuck import list_tasks, read_state

__all__ = ["force_dump", "sample_functions"]

_SAMPLES, _SHOWN = 8, 3
_PAUSE, _MOST_PAUSES = 0.05, 20
"""The real seconds between two looks for the effect of a signal, and the most looks."""
_SECTION = struct.Struct("<4xI8xQQQI20x")  # sh_type, sh_addr, sh_offset, sh_size, sh_link
_SYMBOL = struct.Struct("<I4xQQ")  # st_name, st_value, st_size
_PROGBITS, _SYMTAB, _DYNSYM = 1, 2, 11


def force_dump(pid: int, read: Callable[[], str]) -> str:
    """Return the stacks that a Python process writes in the middle of its turn, or "".  `read` returns the new text of the notes."""
    dump = ""
    with suppress(OSError):
        os.kill(pid, DUMP_SIGNAL)  # parked threads block it, so the one with the turn gets it
        for _ in range(_MOST_PAUSES):
            time.sleep(_PAUSE)
            more = read()
            dump += more
            if not more and ("most recent call" in dump or read_state(f"/proc/{pid}") in (b"", b"Z")):
                break
    return dump


def sample_functions(pid: int) -> str:
    """Return a phrase with the name of the thread that computes and its most frequent functions, or "" if the kernel hides them."""
    task = next((task for task in list_tasks(pid) if read_state(task) == b"R"), None)
    if task is None:
        return ""
    try:
        name = Path(task, "comm").read_text(encoding="utf-8", errors="replace").strip()
        maps = os.fsdecode(Path(task, "maps").read_bytes())
        places = Counter(_name_address(maps, _read_counter(pid, task)) for _ in range(_SAMPLES))
    except OSError, ValueError:
        return ""
    return f"its thread `{name}` runs in " + ", ".join(place for place, _ in places.most_common(_SHOWN))


def _read_counter(pid: int, task: str) -> int:
    """Return the program counter of a thread.  The kernel shows it only while the thread is off the processor."""
    time.sleep(_PAUSE / _SAMPLES)
    os.kill(pid, signal.SIGSTOP)
    try:
        for _ in range(_MOST_PAUSES):
            text = Path(task, "syscall").read_bytes()
            if not text.startswith(b"running"):
                break
            time.sleep(_PAUSE)
        return int(text.rpartition(b" ")[2], 16)
    finally:
        os.kill(pid, signal.SIGCONT)


def _name_address(maps: str, address: int) -> str:
    for line in maps.splitlines():
        span, _, offset, _, _, *path = line.split(maxsplit=5)
        start, end = (int(bound, 16) for bound in span.split("-"))
        if path and start <= address < end:
            file = Path(path[0])
            function = _find_symbol(file, address - start + int(offset, 16))
            return f"{function} of {file.name}" if function else file.name
    return "generated code"


def _find_symbol(path: Path, position: int) -> str:
    """Return the name of the function at a position in a 64-bit ELF file, or "" if it was stripped."""
    with (
        suppress(OSError, ValueError, IndexError, StopIteration, struct.error),
        path.open("rb") as file,
        mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ) as data,
    ):
        table, count = struct.unpack_from("<40xQ12xH", data)  # e_shoff, e_shnum
        sections = list(_SECTION.iter_unpack(data[table : table + count * _SECTION.size]))
        address = next(base + position - start for kind, base, start, size, _ in sections if kind == _PROGBITS and position < start + size)
        for kind, _, start, size, link in sections:
            if kind not in (_SYMTAB, _DYNSYM):
                continue
            for name, value, length in _SYMBOL.iter_unpack(data[start : start + size]):
                if value <= address < value + length:
                    first = sections[link][2] + name
                    return data[first : data.find(b"\0", first)].decode(errors="replace")
    return ""

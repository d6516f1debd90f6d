"""Find the places where the loaded shared libraries keep the addresses of the functions that they import.

A library calls an imported function through a *slot*, usually in its global offset table.  Writing another address into the slot redirects
the calls of that library alone.  The slots are listed in the library's ELF relocations, which the dynamic loader keeps in memory.

This works on 64-bit Linux for x86 and ARM.
"""

import _ctypes
import ctypes
import mmap
import os
import struct
import sys
from collections.abc import Container, Iterator
from itertools import count, takewhile

__all__ = ["SUPPORTED", "Library", "LoadedLibraries", "address_of"]

_KINDS = {"x86_64": (1, 6, 7), "aarch64": (257, 1025, 1026)}.get(os.uname().machine, ())
"""The types of relocation that store a function's address: a pointer in the library's data, and two kinds of entry in the offset table."""

SUPPORTED = sys.platform == "linux" and sys.maxsize > 2**32 and sys.byteorder == "little" and bool(_KINDS)

_PLTRELSZ, _STRTAB, _SYMTAB, _RELA, _RELASZ, _TEXTREL, _JMPREL, _RELACOUNT = 2, 5, 6, 7, 8, 22, 23, 0x6FFFFFF9
_RELOCATION = struct.Struct("<QIIq")  # offset, type, symbol, addend
_SYMBOL = struct.Struct("<I2xH16x")  # name, section
_LINK_MAP = 2

_process = ctypes.PyDLL(None)


class _LinkMap(ctypes.Structure):
    """The loader's entry for one library, from `<link.h>`."""

    _fields_ = (("base", ctypes.c_size_t), ("path", ctypes.c_char_p), ("dynamic", ctypes.c_size_t), ("next", ctypes.c_size_t))


def address_of(name: str) -> int | None:
    """Return the address of a function of the C library, or None if it does not exist."""
    try:
        return ctypes.cast(ctypes.CFUNCTYPE(None)((name, _process)), ctypes.c_void_p).value
    except AttributeError:
        return None


def _open_entry(path: str | None) -> _LinkMap | None:
    """Return the entry of a loaded library.  The reference that this takes is never released, so the library stays in memory."""
    try:
        handle = _ctypes.dlopen(path, os.RTLD_NOLOAD)  # type: ignore[arg-type]  # None is the executable
    except OSError:
        return None
    entry = ctypes.POINTER(_LinkMap)()
    return None if _process.dlinfo(ctypes.c_void_p(handle), _LINK_MAP, ctypes.byref(entry)) else entry.contents


class Library:
    """A loaded shared library."""

    def __init__(self, path: str, entry: _LinkMap) -> None:
        self.path = path
        self._base: int = entry.base
        words = ctypes.cast(entry.dynamic, ctypes.POINTER(ctypes.c_size_t))
        self._tags: dict[int, int] = {words[at]: words[at + 1] for at in takewhile(words.__getitem__, count(0, 2))}

    def _table(self, tag: int) -> int:
        address = self._tags[tag]
        return address if address >= self._base else address + self._base  # glibc adds the base itself, and musl does not

    def _relocations(self) -> Iterator[tuple[int, int, int, int]]:
        relative = self._tags.get(_RELACOUNT, 0) * _RELOCATION.size  # these come first, name no symbol, and can be a million
        for table, size, skip in ((_JMPREL, _PLTRELSZ, 0), (_RELA, _RELASZ, relative)):
            if self._tags.get(size):
                yield from _RELOCATION.iter_unpack(ctypes.string_at(self._table(table) + skip, self._tags[size] - skip))

    def open_slots(self, names: Container[str]) -> Iterator[tuple[str, ctypes.c_size_t]]:
        """Yield the name and the slot of each imported function in `names`.  The slot's page becomes writable and stays so."""
        if _TEXTREL in self._tags or _SYMTAB not in self._tags:  # with text relocations, a slot can share its page with code
            return
        symbols, strings = self._table(_SYMTAB), self._table(_STRTAB)
        for offset, kind, symbol, addend in self._relocations():
            if kind in _KINDS and not addend:
                start, section = _SYMBOL.unpack(ctypes.string_at(symbols + symbol * _SYMBOL.size, _SYMBOL.size))
                if not section and (name := ctypes.string_at(strings + start).decode("latin-1")) in names:
                    address = self._base + offset
                    page = ctypes.c_void_p(address - address % mmap.PAGESIZE)
                    if not address % 8 and not _process.mprotect(page, ctypes.c_size_t(1), mmap.PROT_READ | mmap.PROT_WRITE):
                        yield name, ctypes.c_size_t.from_address(address)


class LoadedLibraries:
    """A position in the loader's list of libraries.  The list starts with the executable, and new libraries are appended."""

    def __init__(self) -> None:
        self._last = _open_entry(None)

    def find_new(self) -> list[Library]:
        """Return the libraries that were loaded since the last call.  If there are none, this costs one memory read."""
        found = []
        entry = self._last
        while entry is not None and entry.next:
            entry = _LinkMap.from_address(entry.next)
            path = os.fsdecode(entry.path)
            kept = _open_entry(path)
            if kept is not None and ctypes.addressof(kept) == ctypes.addressof(entry):
                self._last = entry
                found.append(Library(path, entry))
        return found

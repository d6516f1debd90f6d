"""Make `id` repeatable where a host writes its result into text or a message, as kombu does for the names of queues.

Such a call returns a number that depends on the seed, the incarnation, the calling function and how many objects that function has numbered.
An object keeps its number, and no other object of the incarnation gets it.  All other calls return the address (see `id_sites.py`).

Cost: about 0.3 microseconds for each call of `id` while a world is driven.
"""

from __future__ import annotations

import ast
import builtins
import inspect
import sys
import tokenize
import warnings
import weakref
from collections import Counter
from collections.abc import Callable
from functools import cache, wraps
from itertools import islice
from pathlib import Path
from types import CodeType
from typing import TYPE_CHECKING

from ..base.frames import is_installed, is_program
from ..noise import keyed_integer
from ..runtime.process_state import state_of
from ..threaded.context import as_real_thread
from . import current as running
from .id_sites import IdSites, find_id_sites, may_write_out

if TYPE_CHECKING:
    from ..machine import Machine

__all__ = ["REPLACED", "ObjectNumbers", "list_address_lines"]

_FIRST_NUMBER, _NUMBERS, _ALIGNMENT = 1 << 44, 1 << 40, 16
"""The numbers look like addresses, in a range that Linux does not use."""

_address_of = id
_NO_SITES = IdSites()

_sites: dict[str, IdSites] = {}
"""The calls in each file that has called `id`.  They depend only on the source."""


class ObjectNumbers:
    """The numbers of one incarnation's objects.  `key` distinguishes the incarnation."""

    def __init__(self, seed: int, *key: object) -> None:
        self._seed, self._key = seed, key
        self._by_address: dict[int, tuple[int, Callable[[], object]]] = {}
        self._taken: set[int] = set()
        self._draws: Counter[str] = Counter()

    def assign(self, thing: object, caller: str) -> int:
        """Return the number of an object.  Each `caller` counts separately, so a call that only some runs make shifts no other numbers."""
        known = self._by_address.get(_address_of(thing))
        if known is not None and known[1]() is thing:
            return known[0]
        number = self._draw(caller)
        while number in self._taken:
            number = self._draw(caller)
        self._taken.add(number)
        self._by_address[_address_of(thing)] = number, _refer_to(thing)
        return number

    def _draw(self, caller: str) -> int:
        self._draws[caller] += 1
        return _FIRST_NUMBER + keyed_integer(self._seed, "id", *self._key, caller, self._draws[caller]) % _NUMBERS * _ALIGNMENT


def _refer_to(thing: object) -> Callable[[], object]:
    """Return a weak reference if the type allows it.  Otherwise keep the object, because the reuse of its address would go unnoticed."""
    try:
        return weakref.ref(thing)
    except TypeError:
        return lambda: thing


def _read_sites(filename: str) -> IdSites:
    with as_real_thread(), running.outside(), warnings.catch_warnings(action="ignore"):
        try:
            return find_id_sites(ast.parse(Path(filename).read_bytes()), follow_attributes=not is_installed(filename))
        except (OSError, SyntaxError, ValueError, RecursionError):  # the file is not the code's source, or is nested too deeply
            return _NO_SITES


@cache
def _may_write_out(filename: str, first_line: int) -> bool:
    """Return False if a function only needs addresses.  This saves parsing the large files of packages."""
    with as_real_thread(), running.outside(), warnings.catch_warnings(action="ignore"):
        try:
            with tokenize.open(filename) as file:
                source = "".join(inspect.getblock(file.readlines()[first_line - 1 :]))
            if source[:1].isspace():
                source = f"if True:\n{source}"
            return may_write_out(ast.parse(source))
        except (OSError, SyntaxError, ValueError, RecursionError, tokenize.TokenError):
            return True


def _is_ruled_out(code: CodeType) -> bool:
    """Return True for a named function of an installed file that writes no `id` out.  The user's files are always read whole."""
    if not code.co_name.isidentifier() or not code.co_flags & inspect.CO_OPTIMIZED or not is_installed(code.co_filename):
        return False
    return not _may_write_out(code.co_filename, code.co_firstlineno)


@cache
def _locate_end(code: CodeType, offset: int) -> tuple[int | None, int | None]:
    """Return the line and column at which the expression of an instruction ends."""
    _, line, _, column = next(islice(code.co_positions(), offset // 2, None))
    return line, column


def _number_object(machine: Machine, thing: object, caller: str) -> int:
    state = state_of(machine)
    if state.object_numbers is None:
        state.object_numbers = ObjectNumbers(machine.world.seed, machine.name, machine.incarnation)
    numbers: ObjectNumbers = state.object_numbers
    return numbers.assign(thing, caller)


@wraps(id)
def _identify(thing: object, /) -> int:
    """Replace `id`."""
    try:
        frame = sys._getframe(1)
    except ValueError:  # the caller is a thread of C code
        return _address_of(thing)
    code = frame.f_code
    sites = _sites.get(code.co_filename)
    if sites is not None and (sites.unknown or not sites.output):
        return _address_of(thing)
    if not is_program(code.co_filename):
        _sites[code.co_filename] = _NO_SITES
        return _address_of(thing)
    machine = running.machine()
    if machine is None or not machine.world.event_log.repeatable:
        return _address_of(thing)
    if sites is None:
        if _is_ruled_out(code):
            return _address_of(thing)
        sites = _sites[code.co_filename] = _read_sites(code.co_filename)
    if sites.unknown or _locate_end(code, frame.f_lasti) not in sites.output:
        return _address_of(thing)
    return _number_object(machine, thing, code.co_qualname)


def list_address_lines() -> list[str]:
    """Return `file:line` for the calls that make `id` return addresses, in the user's files and in those that also write a result out."""
    files = [(name, sites) for name, sites in _sites.items() if sites.output or not is_installed(name)]
    files.sort(key=lambda entry: (is_installed(entry[0]), entry[0]))
    return [f"{name}:{line}" for name, sites in files for line in sites.unknown]


REPLACED = ((builtins, "id", staticmethod(_identify)),)
"""The replacement, as (owner, name, replacement).  Like the built-in function, it does not become a method in a class."""

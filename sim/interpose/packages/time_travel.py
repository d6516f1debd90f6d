"""Let the package time-machine move the wall clock of hosts.

It overwrites the C code of the same built-in functions as `native.py`.  If it found the simulator's patches there, it would save and call
them with the wrong arguments, or corrupt memory.  So they are lifted whenever it patches or unpatches.  While it travels, hosts call its
functions.  Those read the "original" time, which for a host is the virtual one.
"""

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any

from ...cpython.objects import TypeMethods
from .. import current as running
from ..native import Native

try:
    import _time_machine  # type: ignore[import-not-found, unused-ignore]  # now, because a host may be the first to import it
except ImportError:
    _time_machine = None

__all__ = ["list_originals", "unless_travelling", "watch_travels"]


class _Travel:
    """The state of time-machine, which belongs to the process."""

    active = hasattr(sys.modules.get("time_machine"), "escape_hatch") and sys.modules["time_machine"].escape_hatch.is_travelling()
    offset: int | None = None
    """The nanoseconds that are added to the original time of hosts.  None stands for a travel that began outside a host."""


_kept: list[Native] = []
"""Keeps the patches alive, because the function objects point into them."""


def unless_travelling(caller: Callable[[], Any]) -> Callable[[], Any]:
    """Return a function like `caller`, which finds no machine while time-machine controls the clock."""
    if _time_machine is None:
        return caller
    return lambda: None if _Travel.active else caller()


def list_originals(simulated: Mapping[str, Callable[..., Any]]) -> Iterator[Native]:
    """Yield patches for the functions through which time-machine reads the true time.  `simulated` has the replacements by name."""
    for name, replacement in simulated.items():
        function = partial(_continue_ticking, replacement) if name == "time_ns" else replacement
        if hasattr(_time_machine, f"original_{name}"):
            yield Native(getattr(_time_machine, f"original_{name}"), function)


def _continue_ticking(simulated: Callable[..., int], machine: Any, real: Callable[[], int]) -> int:
    """Return the time from which a travel ticks.  One that began outside subtracts a real start, so hosts must not be earlier."""
    if _Travel.offset is None:
        _Travel.offset = real() - int(machine.clock.epoch) * 1_000_000_000
    return simulated(machine, real) + _Travel.offset


def watch_travels(list_patches: Callable[[], Iterable[Native | TypeMethods]]) -> None:
    """Lift the patches of the wall clock whenever time-machine starts or stops, for the life of the process."""
    for name, travelling in (("patch", True), ("unpatch", False)):
        if hasattr(_time_machine, name):
            _kept.append(Native(getattr(_time_machine, name), partial(_switch, list_patches, travelling=travelling), lambda: True))
            _kept[-1].replace()


def _switch(
    list_patches: Callable[[], Iterable[Native | TypeMethods]], _caller: object, real: Callable[[], None], *, travelling: bool
) -> None:
    applied = [patch for patch in list_patches() if patch.is_applied]
    for patch in applied:
        patch.restore()
    try:
        real()
        _Travel.active = travelling
        _Travel.offset = None if running.machine() is None else 0
    finally:
        for patch in applied:
            patch.replace()

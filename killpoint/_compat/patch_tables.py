"""The released patch tables in their released shapes, for `moved.py`.  They are copies, so changing one changes no run."""

from __future__ import annotations

import faulthandler
import logging
import select
from collections.abc import Iterable
from typing import Any

import trio

from ..sim.engines.patches import Patch
from ..sim.interpose.entropy import randomness
from ..sim.interpose.filesystem import descriptors, file_locks, listing, metadata, posix
from ..sim.interpose.native import in_place
from ..sim.interpose.network import polling
from ..sim.interpose.process import credentials, finalize_callbacks, host_signals, logs, mutexes, unsupported
from ..sim.trio_engine import waiters


def _list_triples(patches: Iterable[Any]) -> tuple[tuple[Any, str, Any], ...]:
    return tuple((each.owner, each.name, each.function) for each in patches if isinstance(each, Patch) and each.kind is not in_place)


def _map_functions(patches: Iterable[Any]) -> dict[str, Any]:
    return {name: function for _, name, function in _list_triples(patches)}


def _list_natives(patches: Iterable[Any]) -> tuple[Any, ...]:
    return tuple(each.replacement.replace.__self__ for each in patches if isinstance(each, Patch) and each.kind is in_place)


FINALIZERS = _list_triples(finalize_callbacks.PATCHES)
SLEEPING = _list_triples(waiters.PATCHES)
MUTEXES = _list_triples(mutexes.PATCHES)
SIGNALS = _list_triples(host_signals.PATCHES)
SIGNAL_NATIVES = _list_natives(host_signals.PATCHES)
RANDOM_NATIVES = _list_natives(randomness.PATCHES)
FILE_LOCKS = _map_functions(file_locks.PATCHES)
POSIX = _map_functions(patch for module in (credentials, descriptors, listing, metadata, posix) for patch in module.PATCHES)
POLLING = _map_functions(patch for patch in polling.PATCHES if patch.owner is select)
SELECTORS = tuple(
    (owner, name, call.__name__.lstrip("_").lower()) for owner, name, call in _list_triples(polling.PATCHES) if owner is not select
)
LOGS = _list_triples(patch for patch in logs.PATCHES if patch.owner is not logging)
REFUSED_LOGS = _list_triples(patch for patch in logs.PATCHES if patch.name == "shutdown")
IGNORED = _list_triples(patch for patch in unsupported.PATCHES if patch.owner in (trio.from_thread, faulthandler))
REFUSED = tuple(triple for triple in _list_triples(unsupported.PATCHES) if triple not in IGNORED)

"""The functions of `os` for the user, groups, session and priority of a host's process.  None of them changes the real process.

The rules follow setuid(2), setreuid(2), setresuid(2), setsid(2), setpriority(2) and sched_setaffinity(2).
"""

import errno
import grp
import os
from collections.abc import Callable, Iterable
from functools import partial
from operator import index
from typing import Any

from ...engines.patches import Real, for_hosts_with_real, patch_each
from ...engines.process_state import Ids, Incarnation, ProcessState, state_of
from ...fs.paths import fail

__all__ = ["PATCHES"]


_UNCHANGED = -1
_LARGEST_ID = 2**32 - 2
_LEAST_NICE, _MOST_NICE = -20, 19


def _is_superuser(state: ProcessState) -> bool:
    return state.user.effective == 0


def _check_id(number: Any) -> int:
    if not _UNCHANGED <= index(number) <= _LARGEST_ID:
        raise OverflowError(f"the user or group id {number} is out of range")
    return index(number)


def _choose_id(state: ProcessState, number: Any, present: int, allowed: Iterable[int]) -> int:
    """Return the new value of an id.  Only the superuser may choose one that is not in `allowed`."""
    number = _check_id(number)
    if number == _UNCHANGED:
        return present
    if not _is_superuser(state) and number not in allowed:
        fail(errno.EPERM)
    return int(number)


def _set_id(state: ProcessState, ids: Ids, number: int) -> Ids:
    if _check_id(number) == _UNCHANGED:
        fail(errno.EINVAL)
    number = _choose_id(state, number, ids.effective, (ids.real, ids.saved))
    if _is_superuser(state):
        return Ids(number, number, number)
    return ids._replace(effective=number)


def _set_effective(state: ProcessState, ids: Ids, number: int) -> Ids:
    if _check_id(number) == _UNCHANGED:
        fail(errno.EINVAL)
    return ids._replace(effective=_choose_id(state, number, ids.effective, ids))


def _set_real_and_effective(state: ProcessState, ids: Ids, real: int, effective: int) -> Ids:
    new_real = _choose_id(state, real, ids.real, (ids.real, ids.effective))
    new_effective = _choose_id(state, effective, ids.effective, ids)
    if real != _UNCHANGED or effective not in (_UNCHANGED, ids.real):
        return Ids(new_real, new_effective, new_effective)
    return Ids(new_real, new_effective, ids.saved)


def _set_all(state: ProcessState, ids: Ids, real: int, effective: int, saved: int) -> Ids:
    return Ids(*(_choose_id(state, number, present, ids) for number, present in zip((real, effective, saved), ids, strict=True)))


def _change_user(change: Callable[..., Ids], machine: Incarnation, _real: Real, *numbers: int) -> None:
    state = state_of(machine)
    state.user = change(state, state.user, *numbers)


def _change_group(change: Callable[..., Ids], machine: Incarnation, _real: Real, *numbers: int) -> None:
    state = state_of(machine)
    state.group = change(state, state.group, *numbers)


def _setgroups(machine: Incarnation, _real: Real, groups: Iterable[int]) -> None:
    state = state_of(machine)
    checked = tuple(sorted(map(_check_id, groups)))
    if not _is_superuser(state):
        fail(errno.EPERM)
    state.groups = checked


def _initgroups(machine: Incarnation, real: Real, username: str, gid: int) -> None:
    _setgroups(machine, real, {gid, *(group.gr_gid for group in grp.getgrall() if username in group.gr_mem)})


def is_own_process(machine: Incarnation, pid: int) -> bool:
    """Return True if `pid` is 0, or the id of the calling host's process or of one of its threads, or an alias."""
    state = state_of(machine)
    return pid in (0, os.getpid()) or pid in state.thread_ids or state.has_alias(pid)


def _find_process(machine: Incarnation, pid: int) -> ProcessState:
    """Return the state of the process `pid`.  A host has only one, which 0 also stands for."""
    if not is_own_process(machine, index(pid)):
        fail(errno.ESRCH)
    return state_of(machine)


def _setsid(machine: Incarnation, _real: Real) -> None:
    state = state_of(machine)
    if state.process_group == os.getpid():
        fail(errno.EPERM)
    state.session = state.process_group = os.getpid()


def _setpgid(machine: Incarnation, _real: Real, pid: int = 0, group: int = 0) -> None:
    if index(group) < 0:
        fail(errno.EINVAL)
    state = _find_process(machine, pid)
    if state.has_alias(group):
        group = os.getpid()
    if state.session == os.getpid() or group not in (0, os.getpid(), state.session):
        fail(errno.EPERM)
    state.process_group = group or os.getpid()


def _set_niceness(state: ProcessState, niceness: int, error: int) -> int:
    niceness = min(max(niceness, _LEAST_NICE), _MOST_NICE)
    if niceness < state.niceness and not _is_superuser(state):
        fail(error)
    state.niceness = niceness
    return niceness


def _nice(machine: Incarnation, _real: Real, increment: int) -> int:
    state = state_of(machine)
    return _set_niceness(state, state.niceness + index(increment), errno.EPERM)


def _find_by_priority_target(machine: Incarnation, which: int, who: int) -> ProcessState:
    state = state_of(machine)
    own = {os.PRIO_PROCESS: os.getpid(), os.PRIO_PGRP: state.process_group, os.PRIO_USER: state.user.real}
    if index(which) not in own:
        fail(errno.EINVAL)
    if which == os.PRIO_PROCESS:
        return _find_process(machine, who)
    if index(who) not in (0, own[which]):
        fail(errno.ESRCH)
    return state


def _setpriority(machine: Incarnation, _real: Real, which: int, who: int, priority: int) -> None:
    _set_niceness(_find_by_priority_target(machine, which, who), index(priority), errno.EACCES)


def _get_affinity(machine: Incarnation, real: Real, pid: int) -> set[int]:
    return set(_find_process(machine, pid).processors or real(0))


def _set_affinity(machine: Incarnation, _real: Real, pid: int, mask: Iterable[int]) -> None:
    asked = frozenset(map(index, mask))
    if any(number < 0 for number in asked):
        raise ValueError("negative CPU number")
    state = _find_process(machine, pid)
    state.processors = asked.intersection(range(os.cpu_count() or 1)) or fail(errno.EINVAL)


_CHANGES: dict[str, Callable[..., Ids]] = {"set": _set_id, "sete": _set_effective, "setre": _set_real_and_effective, "setres": _set_all}

_FUNCTIONS = {
    **{f"{prefix}uid": partial(_change_user, change) for prefix, change in _CHANGES.items()},
    **{f"{prefix}gid": partial(_change_group, change) for prefix, change in _CHANGES.items()},
    "getuid": lambda machine, real: state_of(machine).user.real,
    "geteuid": lambda machine, real: state_of(machine).user.effective,
    "getresuid": lambda machine, real: tuple(state_of(machine).user),
    "getgid": lambda machine, real: state_of(machine).group.real,
    "getegid": lambda machine, real: state_of(machine).group.effective,
    "getresgid": lambda machine, real: tuple(state_of(machine).group),
    "getgroups": lambda machine, real: list(state_of(machine).groups),
    "setgroups": _setgroups,
    "initgroups": _initgroups,
    "getppid": lambda machine, real: 1,
    "getsid": lambda machine, real, pid: _find_process(machine, pid).session,
    "setsid": _setsid,
    "getpgid": lambda machine, real, pid: _find_process(machine, pid).process_group,
    "getpgrp": lambda machine, real: state_of(machine).process_group,
    "setpgid": _setpgid,
    "setpgrp": _setpgid,
    "nice": _nice,
    "getpriority": lambda machine, real, which, who: _find_by_priority_target(machine, which, who).niceness,
    "setpriority": _setpriority,
    "sched_getaffinity": _get_affinity,
    "sched_setaffinity": _set_affinity,
}
PATCHES = patch_each(os, for_hosts_with_real, _FUNCTIONS)

"""What a crash leaves: two crashes that leave the same are the same test, and the second is skipped.

A process that dies takes its memory along.  What others will ever notice of it is what its disk holds, and what it has said: so two crashes
of a host are the same if they leave the same files, and it has sent and printed nothing in between.  What others did meanwhile they did
without it, and would have done after its crash, too.  Hosts that run the same program in the same role, with the same files, are alike:
what one of them has been through the other need not.

A killed process leaves what was written, a power loss what was synced and some of the rest.  Where that is the same, so are the crashes,
unless the host has connections, which a kill resets and a power loss does not: that is tried once at each kind of boundary.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING

from ...sim.disk.digest import Contents
from .points import KILL

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["Promises", "Remains", "Sampling", "Turns"]


MESSAGES = 8
"""Crashes that differ only in the messages sent within the system are tried this often at one kind of boundary, and then thinned."""

PARTS = 32
"""The same number for `Sampling.at`."""


class Turns:
    """Which of many that are alike are tried: the first `always` of each kind, then every second one, later every third, and so on."""

    def __init__(self, always: int) -> None:
        self._always = always
        self._times: Counter[tuple[str, ...]] = Counter()

    def has(self, *kind: str) -> bool:
        """Whether the next one of its kind is tried."""
        times = self._times[kind] = self._times[kind] + 1
        return times % (1 + (times // self._always).bit_length()) == 0


class Sampling:
    """Decide where a sample of disk states has more than the classic ones.

    That is at the 1st, 2nd, 4th, 8th, ... boundary of each kind at which a host's disk has changed, or at every boundary if `everywhere`.
    """

    def __init__(self, samples: int, *, everywhere: bool = False) -> None:
        self._samples = samples
        self._everywhere = everywhere
        self._times: Counter[tuple[str, str]] = Counter()
        self._versions: dict[str, int] = {}
        self._number = 0
        self._tried: dict[str, int] = {}
        self._turns = Turns(PARTS)

    def at(self, host: str, event: str, pending: int) -> Iterator[str]:
        """Yield the `keep` of some partial power losses at a boundary with `pending` unsynced units.

        They come before a sync, and whenever `pending` has doubled.  This is the interface of version 0.1.0.  Sweeps use `count`.
        """
        tried = self._tried[host] = min(self._tried.get(host, 1), max(pending, 1))
        if pending < 2 or not (event.startswith("disk:fsync") or pending >= 2 * tried):
            return
        self._tried[host] = pending
        if self._turns.has(host, event):
            self._number += 1
            for sample in range(min(self._samples, pending - 1)):
                number = self._number * self._samples + sample
                yield f"subset:{number}" if sample % 2 else f"prefix:{1 + number // 2 % (pending - 1)}"

    def count(self, host: str, event: str, version: int) -> int:
        """Return the number of pseudo-random states to try at a sampled boundary.  `version` is that of the host's `Contents`."""
        if self._everywhere:
            return self._samples
        if self._versions.get(host) == version:
            return 0
        self._versions[host] = version
        self._times[host, event] += 1
        return self._samples if self._times[host, event].bit_count() == 1 else 0


class Remains:
    """Which remains of crashes have been seen.

    Of many that differ only in what other hosts of the system have heard, some are left out, unless it is `exhaustive`.
    """

    def __init__(self, *, exhaustive: bool = False) -> None:
        self._exhaustive = exhaustive
        self._promises = Promises()
        self._promised: dict[tuple[str, bytes], tuple[int, int]] = {}
        """What each host had promised when a crash that leaves that was last tried."""
        self._turns = Turns(MESSAGES)
        self._seen: set[tuple[object, ...]] = set()
        self._silent: set[tuple[str, str]] = set()
        self._disks: dict[str, Contents] = {}
        self._sent: Counter[str] = Counter()
        self._first: dict[tuple[str, bytes], int] = {}
        """How many messages each host had sent when a crash would first have left that."""

    def disk(self, machine: Machine, event: str = "") -> Contents:  # noqa: ARG002  # `event` is kept for older callers
        """Return the contents of a machine's disk at a boundary."""
        contents = self._disks.get(machine.name)
        if contents is None:
            contents = self._disks[machine.name] = Contents(machine.disk)
        contents.operated()  # at every boundary: on a slow disk an operation takes effect long after its own
        return contents

    def new(self, machine: Machine, event: str, keeps: Iterable[str]) -> list[str]:
        """Those of some crashes at one boundary that leave what no earlier one has left."""
        name, disk = machine.name, self._disks[machine.name]
        sent = self._sent[name]
        self._sent[name] += event == "send"  # which takes effect behind this boundary
        printed = len(machine.world.logs)
        promised = self._promises.of(machine, event, disk.written), printed
        alike = machine.program, machine.observed.get("role"), printed
        found = []
        for keep in keeps:
            left = disk.written if keep == KILL else disk.after(keep)
            said = sent - self._first.setdefault((name, left), sent)
            state = (left, said, *alike)
            if state not in self._seen:
                self._seen.add(state)
                if said and self._promised.get((name, left)) == promised and not self._retries(name, event, keep):
                    continue
                self._promised[name, left] = promised
            elif keep != KILL and machine.stack is not None and (name, event) not in self._silent:
                self._silent.add((name, event))
            else:
                continue
            found.append(keep)
        return found

    def _retries(self, host: str, event: str, keep: str) -> bool:
        """Return True if a disk state is tried again after a message that told no client anything new."""
        return self._exhaustive or (keep in (KILL, "none") and self._turns.has(host, event, keep))


class Promises:
    """How often hosts have told somebody outside of the system something new: the first message that he gets since their files changed.

    Who is told that his data are safe is told then.
    """

    def __init__(self) -> None:
        self._made: Counter[str] = Counter()
        self._files: dict[str, bytes] = {}
        self._informed: dict[str, set[str]] = {}
        self._sending: dict[str, str] = {}

    def of(self, machine: Machine, event: str, files: bytes) -> int:
        """How many a host has made when it comes to a boundary with these files.  It must be asked at each."""
        name = machine.name
        informed = self._informed.setdefault(name, set())
        addressee = self._sending.pop(name, "")  # the message has been sent since the last boundary, which was before it
        if addressee and addressee not in informed and machine.world.machines[addressee].role != "system":
            informed.add(addressee)
            self._made[name] += 1
        if event == "send":
            self._sending[name] = machine.addressee
        if self._files.get(name) != files:
            self._files[name] = files
            informed.clear()
        return self._made[name]

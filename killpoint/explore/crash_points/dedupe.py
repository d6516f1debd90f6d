"""Skip crashes that are equivalent to an earlier crash.

A crash destroys a process's memory, so only its disk and its earlier output remain visible.  Two crashes of a host are therefore equivalent
if they leave the same files and the host sent and printed nothing in between.  Hosts with the same program, role and files are
interchangeable, so only one of them is crashed.

A kill leaves all written data.  A power loss leaves the synced data and some of the rest.  If both leave the same files they are
equivalent, except that a kill resets connections and a power loss does not.  For a host that uses sockets, this difference is tried once
per kind of injection point.
"""

from collections import Counter
from collections.abc import Iterable
from typing import TYPE_CHECKING

from ...sim.disk.digest import Contents
from .points import KILL

if TYPE_CHECKING:
    from ...sim.machine import Machine

__all__ = ["AcknowledgementCounter", "CoveredStates", "RepeatFilter", "Sampling"]


MESSAGES = 8
"""The `RepeatFilter` threshold for crashes that differ only in the messages sent within the system."""


class RepeatFilter:
    """A filter that accepts fewer occurrences of a kind the more often that kind repeats.

    It accepts every occurrence before number `always`.  It then accepts every second, then every third, and so on.  The interval grows each
    time the count doubles.
    """

    def __init__(self, always: int) -> None:
        self._always = always
        self._times: Counter[tuple[str, ...]] = Counter()

    def has(self, *kind: str) -> bool:
        """Count one more occurrence of `kind`, and return True if it should be tried."""
        times = self._times[kind] = self._times[kind] + 1
        return times % (1 + (times // self._always).bit_length()) == 0


class Sampling:
    """Decide at which injection points to try pseudo-random disk states in addition to the fixed ones.

    They are tried at the 1st, 2nd, 4th, 8th, ... injection point of each kind at which a host's disk has changed, or at all of them if
    `everywhere` is set.
    """

    def __init__(self, samples: int, *, everywhere: bool = False) -> None:
        self._samples = samples
        self._everywhere = everywhere
        self._times: Counter[tuple[str, str]] = Counter()
        self._versions: dict[str, int] = {}

    def count(self, host: str, event: str, version: int) -> int:
        """Return the number of pseudo-random states to try at a sampled boundary.  `version` is the host's `Contents.version`."""
        if self._everywhere:
            return self._samples
        if self._versions.get(host) == version:
            return 0
        self._versions[host] = version
        self._times[host, event] += 1
        return self._samples if self._times[host, event].bit_count() == 1 else 0


class CoveredStates:
    """The post-crash states that a sweep has already covered.

    Unless `exhaustive` is set, states that differ only in the messages sent to other hosts of the system are sampled.
    Instances that follow the same run can share their digests through `disks`.
    """

    def __init__(self, *, exhaustive: bool = False, disks: dict[str, Contents] | None = None) -> None:
        self._exhaustive = exhaustive
        self._promises = AcknowledgementCounter()
        self._promised: dict[tuple[str, bytes], tuple[int, int]] = {}
        """For each host and disk state, the counts of acknowledgements and printed lines when that state was last tried."""
        self._turns = RepeatFilter(MESSAGES)
        self._seen: set[tuple[object, ...]] = set()
        self._silent: set[tuple[str, str]] = set()
        self._disks = {} if disks is None else disks
        self._sent: Counter[str] = Counter()
        self._first: dict[tuple[str, bytes], int] = {}
        """For each host and disk state, the number of messages that the host had sent when that state first became possible."""

    def disk(self, machine: Machine) -> Contents:
        """Return the contents of a machine's disk at a boundary."""
        contents = self._disks.get(machine.name)
        if contents is None:
            contents = self._disks[machine.name] = Contents(machine.disk)
        contents.operated()  # needed at every boundary, because a slow disk applies operations late
        return contents

    def new(self, machine: Machine, event: str, keeps: Iterable[str]) -> list[str]:
        """Return the members of `keeps` that lead to a post-crash state that is not covered yet."""
        name, disk = machine.name, self._disks[machine.name]
        sent = self._sent[name]
        self._sent[name] += event == "send"  # the message leaves just after this boundary
        printed = len(machine.world.event_log.logs)
        promised = self._promises.of(machine, event, disk.written), printed
        alike = machine.program, machine.observed.get("role"), printed
        found = []
        for keep in keeps:
            left = disk.written if keep == KILL else disk.after(keep)
            sent_since = sent - self._first.setdefault((name, left), sent)
            state = (left, sent_since, *alike)
            if state not in self._seen:
                self._seen.add(state)
                if sent_since and self._promised.get((name, left)) == promised and not self._should_retry(name, event, keep):
                    continue
                self._promised[name, left] = promised
            elif keep != KILL and machine.stack is not None and (name, event) not in self._silent:
                self._silent.add((name, event))
            else:
                continue
            found.append(keep)
        return found

    def _should_retry(self, host: str, event: str, keep: str) -> bool:
        """Return True to retry a covered disk state although the host has since sent messages only within the system."""
        return self._exhaustive or (keep in (KILL, "none") and self._turns.has(host, event, keep))


class AcknowledgementCounter:
    """A count of the possible acknowledgements that each host has sent.

    The first message to each outside host after the sender's files change counts as one, because it may confirm that data is durable.
    """

    def __init__(self) -> None:
        self._made: Counter[str] = Counter()
        self._files: dict[str, bytes] = {}
        self._informed: dict[str, set[str]] = {}
        self._sending: dict[str, str] = {}

    def of(self, machine: Machine, event: str, files: bytes) -> int:
        """Return the number of acknowledgements that a host has sent so far.  This must be called at every boundary of the host."""
        name = machine.name
        informed = self._informed.setdefault(name, set())
        addressee = self._sending.pop(name, "")  # a send takes effect after its boundary, so count it now
        if addressee and addressee not in informed and machine.world.machines[addressee].role != "system":
            informed.add(addressee)
            self._made[name] += 1
        if event == "send":
            self._sending[name] = machine.addressee
        if self._files.get(name) != files:
            self._files[name] = files
            informed.clear()
        return self._made[name]

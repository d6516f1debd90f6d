"""Find out whether any property reads an observation.

A monitor need not declare the names that it reads, and most receive all observations.  So each gets a sample history whose values record
every look-up.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

from ...properties.history import Incident, Observe, Value
from ...properties.verdict import Property, kinds_of, observations_of

__all__ = ["is_observation_read"]


class _WatchedValues(Mapping[str, Value]):
    def __init__(self, values: Mapping[str, Value], read: set[str]) -> None:
        self._values = values
        self._read = read

    def __getitem__(self, name: str) -> Value:
        self._read.add(name)
        return self._values[name]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)


def is_observation_read(name: str, properties: Iterable[Property], host: str, sample: Sequence[Mapping[str, Value]]) -> bool:
    """Return True if a property looks up `name` when `host` makes the observations in `sample`, or cannot process them."""
    read: set[str] = set()
    for prop in properties:
        try:
            _play(prop, host, [_WatchedValues(values, read) for values in sample])
        except Exception:  # noqa: BLE001  # it may need events that the sample lacks
            return True
        if name in read:
            return True
    return False


def _play(prop: Property, host: str, sample: Sequence[Mapping[str, Value]]) -> None:
    monitor = prop.start()
    kinds, names = kinds_of(monitor), observations_of(monitor)
    if Observe not in kinds:
        return
    if Incident in kinds:
        monitor.feed(Incident(0, 0.0, "calm"))
    for index, values in enumerate(sample, 1):
        is_wanted = names is None or not names.isdisjoint(values)
        if is_wanted and monitor.feed(Observe(index, float(index), host, 1, values)) is not None:
            return
    monitor.finish()

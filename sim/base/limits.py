"""The limits that a scenario puts on a mix of faults.  `sim/faults/contract.py` enforces them."""

from collections.abc import Iterable

import msgspec

__all__ = ["Hosts", "Limits", "parse_hosts"]

type Hosts = str | Iterable[str] | None
"""The name of a host or a role, or several of them."""


class Limits(msgspec.Struct, frozen=True):
    """The arguments of `FaultMix.limit`.  A limit that is not stated is None."""

    hosts: tuple[str, ...] | None = None
    longest: float | None = None
    max_delay: float | None = None
    max_offset: float | None = None
    max_drift: float | None = None

    def __post_init__(self) -> None:
        for name, value in self.list_stated().items():
            if name == "hosts":
                continue
            if isinstance(value, bool) or not isinstance(value, int | float) or not value > 0:
                raise ValueError(f"{name} is {value!r}: it must be a number above 0")

    def list_stated(self) -> dict[str, object]:
        """Return the limits that are stated, by name."""
        return {name: value for name, value in msgspec.structs.asdict(self).items() if value is not None}

    def narrow(self, other: Limits) -> Limits:
        """Return the limits that allow only what both allow."""
        merged = self.list_stated() | other.list_stated()
        for name in self.list_stated():
            mine, theirs = getattr(self, name), getattr(other, name)
            if theirs is None:
                continue
            if name != "hosts":
                merged[name] = min(mine, theirs)
                continue
            merged[name] = tuple(host for host in mine if host in theirs)
            if not merged[name]:
                raise ValueError(f"hosts is {theirs!r}, but the mix is already limited to {mine!r}: name one of those")
        return msgspec.structs.replace(self, **merged)


def parse_hosts(hosts: Hosts) -> tuple[str, ...] | None:
    """Return the names in sorted order, so that a set gives repeatable schedules."""
    if hosts is None:
        return None
    if isinstance(hosts, str):
        return (hosts,)
    names = tuple(hosts) if isinstance(hosts, Iterable) else ()
    if not names or not all(isinstance(name, str) for name in names):
        raise ValueError(f'hosts is {hosts!r}: it must name at least one host or role, as in ["n1", "n2"]')
    return tuple(sorted(set(names)))

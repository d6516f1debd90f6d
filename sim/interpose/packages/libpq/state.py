"""What libpq and its drivers have opened in one incarnation."""

from ctypes import Array, addressof, c_char, create_string_buffer
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from ....engines.process_state import state_of

if TYPE_CHECKING:
    from ....machine import Machine

__all__ = ["Resources", "keep_string", "resources_of"]


@dataclass
class Resources:
    """The resources of one incarnation.  Addresses differ between runs, so they are only looked up and never listed.

    Attributes:
        sockets: The descriptors that libpq has open.
        connections: The address of each `PGconn`.
        locks: The simulated lock that replaces the mutex at each address.
        strings: The C strings that were returned to libpq, by value.
    """

    sockets: set[int] = field(default_factory=set)
    connections: set[int] = field(default_factory=set)
    locks: dict[int, Any] = field(default_factory=dict)
    strings: dict[bytes, Array[c_char]] = field(default_factory=dict)


def resources_of(machine: Machine) -> Resources:
    """Return the resources of the machine's latest incarnation."""
    state = state_of(machine)
    if state.libpq is None:
        state.libpq = Resources()
    resources: Resources = state.libpq
    return resources


def keep_string(machine: Machine, value: bytes) -> int:
    """Return the address of a C string that lives as long as the incarnation."""
    return addressof(resources_of(machine).strings.setdefault(value, create_string_buffer(value)))

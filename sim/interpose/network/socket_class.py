"""Make `socket.socket` and its subclasses create simulated sockets in a host.

A subclass always derives from the real class, whether it was defined before a run or in it.  When `socket.socket.__init__` runs in a
host, the instance gets a class that has `HostSocket` between the subclass and `socket.socket`, so `super()` reaches the simulated methods.
"""

import socket
import ssl
from collections.abc import Callable
from functools import cache, wraps
from typing import Any

from ...engines.patches import Patch, for_hosts
from ...kernel.errors import refuse
from .. import current as running
from .host_socket import REAL_SOCKET, HostSocket

__all__ = ["PATCHES"]

_REAL_INIT = REAL_SOCKET.__init__


def _derive_simulated_class(kind: type) -> type:
    if kind is REAL_SOCKET:
        return HostSocket
    if issubclass(kind, ssl.SSLSocket):
        refuse("ssl.SSLSocket here", "use trio.SSLStream under trio, and SSLContext.wrap_socket in a plain `def main(host)`")
    bases = (kind, HostSocket)
    for derived in kind.__subclasses__():  # this is a cache that does not keep the program's class alive
        if derived.__bases__ == bases:
            return derived
    return type(kind.__name__, bases, {"__slots__": (), "__module__": kind.__module__, "__qualname__": kind.__qualname__})


@wraps(_REAL_INIT)
def _initialize(self: Any, *args: Any, **kwargs: Any) -> None:
    if running.machine() is None:
        _REAL_INIT(self, *args, **kwargs)
        return
    if not isinstance(self, HostSocket):
        self.__class__ = _derive_simulated_class(type(self))
    HostSocket.__init__(self, *args, **kwargs)


def _find_attribute(name: str) -> Any:
    """Return an attribute of `socket.socket`.  A method also works on a simulated socket, as in `socket.socket.send(self, data)`."""
    if callable(vars(HostSocket).get(name)):
        return _dispatch_method(name)
    return getattr(REAL_SOCKET, name)


@cache
def _dispatch_method(name: str) -> Callable[..., Any]:
    @wraps(getattr(REAL_SOCKET, name))
    def either(self: Any, *args: Any, **kwargs: Any) -> Any:
        kind = HostSocket if isinstance(self, HostSocket) else REAL_SOCKET
        return getattr(kind, name)(self, *args, **kwargs)

    return either


class _SocketClass(type):
    """The metaclass of the replacement for `socket.socket`."""

    def __call__(cls, *args: Any, **kwargs: Any) -> Any:
        kind = REAL_SOCKET if running.machine() is None else HostSocket
        return kind(*args, **kwargs)

    def __new__(mcs, name: str, bases: tuple[type, ...], namespace: dict[str, Any]) -> Any:
        # A module that is imported during a run may subclass `socket.socket`.  Give it the real base class.
        if not bases:
            return super().__new__(mcs, name, bases, namespace)
        real = tuple(REAL_SOCKET if isinstance(base, _SocketClass) else base for base in bases)
        return type(name, real, namespace)

    def __instancecheck__(cls, instance: object) -> bool:
        return isinstance(instance, REAL_SOCKET)

    def __subclasscheck__(cls, kind: type) -> bool:
        return kind is cls or issubclass(kind, REAL_SOCKET)

    def __getattr__(cls, name: str) -> Any:
        return _find_attribute(name)


class _Socket(metaclass=_SocketClass):
    """The replacement for `socket.socket` while a world is driven.  Its methods work on simulated and on real sockets."""

    __init__ = _initialize


PATCHES = (
    Patch(socket, "socket", _Socket),
    Patch(REAL_SOCKET, "__init__", _initialize),
    Patch(socket, "dup", lambda machine, descriptor: machine.kernel().descriptors.duplicate(descriptor), for_hosts),
    Patch(socket, "close", lambda machine, descriptor: machine.kernel().descriptors.close(descriptor), for_hosts),
    Patch(socket, "getdefaulttimeout", lambda machine: machine.kernel().default_timeout, for_hosts),
    Patch(socket, "setdefaulttimeout", lambda machine, seconds: machine.kernel().set_default_timeout(seconds), for_hosts),
)

"""Make a Python process on Linux look like one on macOS.  `imitate` must run before most modules are imported, as in `sitecustomize`.

`sys.platform` is "darwin", so the standard library and trio take their branches for it.  The functions that only macOS has are added.  Like
the real ones, they go straight to the kernel, which knows neither the descriptors nor the paths of a simulated host.
"""

import ctypes.util  # its branches for macOS need the dynamic linker of that system
import errno
import importlib
import os
import posix
import select
import sys
import sysconfig
from functools import partial
from types import ModuleType

REAL_PROXY = "http://proxy.invalid:3128"
FORKS = "forks.log"
"""The file in the working folder that gets a line for each call of `os.fork`."""

_CONSTANTS = {"KQ_FILTER_READ": -1, "KQ_FILTER_WRITE": -2, "KQ_FILTER_PROC": -5, "KQ_NOTE_EXIT": 0x8000_0000}
_CONSTANTS |= {"KQ_EV_ADD": 1, "KQ_EV_DELETE": 2, "KQ_EV_ENABLE": 4, "KQ_EV_ONESHOT": 0x10, "KQ_EV_CLEAR": 0x20}
_POLLED = {-1: select.EPOLLIN, -2: select.EPOLLOUT}
_EXTRA_FIELDS = ("st_flags", "st_gen", "st_birthtime")
_READ_AGAIN = ("posixpath", "selectors", "shutil", "subprocess", "tempfile")
"""The modules that look at the platform on import, and that `site` or this module may have imported."""

_epoll, _register, _poll = select.epoll, select.epoll.register, select.epoll.poll
_libc = ctypes.CDLL(None, use_errno=True)
_sendfile = ctypes.CFUNCTYPE(ctypes.c_ssize_t, ctypes.c_int, ctypes.c_int, ctypes.c_void_p, ctypes.c_size_t, use_errno=True)
_sendfile = _sendfile(ctypes.cast(_libc.sendfile, ctypes.c_void_p).value)
_access = ctypes.CFUNCTYPE(ctypes.c_int, ctypes.c_char_p, ctypes.c_int, use_errno=True)(ctypes.cast(_libc.access, ctypes.c_void_p).value)


def hide(module, *names):
    namespace = vars(__import__(module))
    for name in names:
        namespace.pop(name, None)
    if "__all__" in namespace:
        namespace["__all__"] = [name for name in namespace["__all__"] if name in namespace]


def check(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


class Kevent:
    def __init__(self, ident, filter=-1, flags=1, fflags=0, data=0, udata=0):  # noqa: A002
        self.ident = ident if isinstance(ident, int) else ident.fileno()
        self.filter, self.flags, self.fflags, self.data, self.udata = filter, flags, fflags, data, udata


class Kqueue:
    """A kqueue with the filters for reading and writing, on a real epoll object."""

    def __init__(self):
        self._epoll, self._events = _epoll(), {}

    def __init_subclass__(cls):
        raise TypeError("type 'select.kqueue' is not an acceptable base type")

    def fileno(self):
        return self._epoll.fileno()

    def close(self):
        self._epoll.close()

    def control(self, changes, most, timeout=None):
        for change in changes or ():
            self._apply(change)
        if most == 0:
            return []
        ready = dict(_poll(self._epoll, timeout))
        ended = select.POLLHUP | select.POLLERR
        found = [event for event in self._events.values() if ready.get(event.ident, 0) & (_POLLED[event.filter] | ended)][:most]
        for event in found:
            if event.flags & select.KQ_EV_ONESHOT:
                self._apply(Kevent(event.ident, event.filter, select.KQ_EV_DELETE))
        return found

    def _apply(self, change):
        if change.filter not in _POLLED:
            raise OSError(errno.EINVAL, "this filter is not imitated")
        if not change.flags & select.KQ_EV_DELETE:
            self._events[change.ident, change.filter] = change
        elif self._events.pop((change.ident, change.filter), None) is None:
            raise OSError(errno.ENOENT, os.strerror(errno.ENOENT))
        mask = sum(polled for kind, polled in _POLLED.items() if (change.ident, kind) in self._events)
        if not mask:
            self._epoll.unregister(change.ident)
            return
        try:
            _register(self._epoll, change.ident, mask)
        except FileExistsError:
            self._epoll.modify(change.ident, mask)


def fcopyfile(source, target, _flags):
    while check(_sendfile(target, source, None, 2**30)):
        pass


def chflags(path, flags, follow_symlinks=True):
    sys.audit("os.chflags", path, flags)
    check(_access(os.fsencode(path), os.F_OK))
    if not isinstance(flags, int):
        raise TypeError(f"flags must be int, not {type(flags).__name__}")


def add_stat_fields():
    """Give `os.stat_result` the fields of macOS.  They are 0 in the kernel's results, and None if a constructor leaves them out."""
    real, built = os.stat_result, {}
    reduce = real.__reduce__

    class Factory(type):
        def __call__(cls, sequence, named=()):
            named = dict(named)
            extra = {name: named.pop(name, None) for name in _EXTRA_FIELDS}
            result = real(sequence, named)
            built[id(result)] = result, extra
            return result

        def __instancecheck__(cls, instance):
            return isinstance(instance, real)

        def __getattr__(cls, name):
            return getattr(real, name)

    def get_extra(result):
        return built[id(result)][1] if id(result) in built else dict.fromkeys(_EXTRA_FIELDS, 0)

    def reduce_with_extra(result):
        sequence, named = reduce(result)[1]
        return os.stat_result, (sequence, named | get_extra(result))

    for name in _EXTRA_FIELDS:
        setattr(real, name, property(lambda result, name=name: get_extra(result)[name]))
    real.__reduce__ = reduce_with_extra
    os.stat_result = Factory("stat_result", (), {"__module__": "os"})


def add_system_proxies():
    module = sys.modules["_scproxy"] = ModuleType("_scproxy")
    module._get_proxies = lambda: {"http": REAL_PROXY}
    module._get_proxy_settings = lambda: {"exclude_simple": True, "exceptions": ("*.local",)}


def log_forks():
    path = os.path.abspath(FORKS)  # noqa: PTH100

    def log():
        with open(path, "a") as file:  # noqa: PTH123
            print(*sys.argv, file=file)

    os.register_at_fork(before=log)


def imitate(missing):
    """Change this process.  `missing` has the names to remove, by module."""
    sysconfig.get_config_vars()  # their file is named after the platform
    for module, names in missing.items():
        hide(module, *names)
    hide("socket", "MSG_NOSIGNAL")  # older versions of macOS lack it
    vars(select).update(_CONSTANTS, kqueue=Kqueue, kevent=Kevent)
    posix._fcopyfile, posix._COPYFILE_DATA = fcopyfile, 8
    os.chflags, os.lchflags = chflags, partial(chflags, follow_symlinks=False)
    os.supports_follow_symlinks.add(chflags)
    add_stat_fields()
    add_system_proxies()
    log_forks()
    sys.platform = "darwin"
    for name in _READ_AGAIN:
        if name in sys.modules:
            importlib.reload(sys.modules[name])
    os.environ["KILLPOINT_C_HOOKS"] = "0"  # they need ELF libraries

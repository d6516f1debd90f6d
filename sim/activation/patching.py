"""Replace attributes of standard modules while a world is driven.

Every module has its original functions between advances.  During an advance, debuggers and other threads get the real ones too.

These changes stay after an advance, and are inert outside hosts:

- the audit hook (`interpose/escapes.py`)
- the guards inside `datetime.now`, inside `ctypes` and cffi functions, and in unseeded generators of `random`
- the hooks that hash a host's own classes
- the import hooks of reloaded packages
- the replacements that objects have stored during a run
"""

import platform
import sys
from functools import cache
from typing import TYPE_CHECKING

from ..engines.patches import Installer
from ..interpose import current as running
from ..interpose import escapes
from ..interpose.c_code import c_calls, foreign
from ..interpose.c_code.c_calls import find_hook_doubts
from ..interpose.captured import redirect_captured
from ..interpose.entropy import object_hashes, object_ids, randomness, shared_generators, uuids
from ..interpose.entropy.c_generator import CGenerator
from ..interpose.filesystem import descriptors, file_locks, files, listing, memory_maps, metadata, posix, procfs, real_files, temporary
from ..interpose.filesystem.os_aliases import list_aliases
from ..interpose.imported_names import ModuleScan, Replacements, copy_modules, restore_originals, search_modules
from ..interpose.network import (
    dns,
    kqueue,
    polling,
    proxy_openers,
    socket_class,
    socket_descriptors,
    system_proxies,
    tls_connections,
    tls_contexts,
    tls_dates,
)
from ..interpose.packages import anyio_backend, cffi_functions, cryptography_keys, libpq, psutil_calls, waitress_select
from ..interpose.process import (
    credentials,
    daemon_threads,
    environment,
    exit_hooks,
    file_input,
    finalize_callbacks,
    host_signals,
    interpreter,
    logged_errors,
    logs,
    mutexes,
    resource_limits,
    system_info,
    times,
    unsupported,
)
from ..interpose.process.signals import Handlers
from ..interpose.threaded import native_ids, threading_api
from ..interpose.threaded import patches as thread_patches
from ..sqlite import interception
from ..state.packages import RUNTIME_PACKAGES
from ..trio_engine import scopes, thread_cache, waiters
from ..trio_engine import signals as trio_signals

if TYPE_CHECKING:
    from ..machine import MachineWorld

__all__ = ["Interposition", "find_hook_doubts", "rebind_imported_names"]


_OS_MODULES = (credentials, descriptors, file_locks, listing, metadata, posix)
"""The modules with the functions of `os` and `fcntl`.  Some of these also take sockets, or have aliases."""
_OTHER_MODULES = (
    *(files, memory_maps, procfs, real_files, temporary, interception),
    *(dns, kqueue, polling, proxy_openers, socket_class, system_proxies, tls_connections, tls_contexts, tls_dates),
    *(daemon_threads, exit_hooks, file_input, host_signals, interpreter, logged_errors, logs, mutexes, resource_limits, system_info),
    unsupported,
    *(environment, times, randomness, shared_generators, uuids, object_ids),
    *(c_calls, foreign, anyio_backend, cryptography_keys, libpq, psutil_calls, waitress_select),
    *(finalize_callbacks, native_ids, waiters, scopes, thread_cache, trio_signals),
)
"""The other modules whose `PATCHES` every world installs."""


def _prepare_hosts() -> Installer:
    of_os = [socket_descriptors.extend(patch) for module in _OS_MODULES for patch in module.PATCHES]
    others = [patch for module in _OTHER_MODULES for patch in module.PATCHES]
    # A real descriptor comes only from a real `open`, which is an escape, so the calls on descriptors need no redirection.
    on_descriptors = {patch.name for module in (descriptors, file_locks) for patch in module.PATCHES}
    on_machine = [patch for patch in of_os if patch.name not in on_descriptors]
    captured = redirect_captured([*on_machine, *system_info.PATCHES, *dns.PATCHES, *times.PATCHES])
    return Installer([*of_os, *list_aliases(of_os), *captured, *others, *threading_api.IDENTITY])


@cache
def _prepare_threads() -> tuple[Installer, Replacements]:
    """Prepare the patches for threads.  They wrap those for hosts, which must be in place at the first call."""
    installer = Installer(thread_patches.PATCHES)
    return installer, Replacements(installer.attributes)


platform.uname()  # `platform` caches this, so fill the cache with real values

_FOR_HOSTS = _prepare_hosts()
_IMPORTED = Replacements(_FOR_HOSTS.attributes)
_scan = ModuleScan()


def rebind_imported_names() -> None:
    """Prepare the modules that were imported since the last call: find their references to functions that hosts must not reach."""
    loaded = copy_modules()
    search_modules(loaded)
    dated = has_programs = False
    for name, module in _scan.take_new(loaded):
        top = name.partition(".")[0]
        if top in sys.stdlib_module_names or top in RUNTIME_PACKAGES:
            continue
        has_programs = True
        names = getattr(module, "__dict__", None)
        if type(names) is dict:
            dated = dated or times.uses_dates(names.values())
            foreign.guard_all(list(names.values()))
            cffi_functions.guard_cffi(names)
    if dated:
        times.rebind()
    if has_programs:
        shared_generators.redirect_unseeded()


class Interposition:
    """A context manager that redirects the standard library to `world` for its hosts."""

    __slots__ = ("_generator", "_handlers", "_settings", "_threads", "_world", "_zone")

    def __init__(self, world: MachineWorld) -> None:
        self._world = world
        self._settings = interpreter.SharedSettings()
        self._generator = CGenerator()
        self._threads: Installer | None = None

    def __enter__(self) -> None:
        escapes.watch()
        object_hashes.watch_classes()
        rebind_imported_names()
        self._zone = times.Zone()
        self._zone.__enter__()
        self._settings.apply()
        self._generator.apply(self._world.seed)
        running.begin(self._world)
        self._handlers = Handlers()
        self._handlers.__enter__()
        _FOR_HOSTS.install()
        if not running.nested():
            _IMPORTED.install()

    def add_threads(self) -> None:
        """Add the patches for simulated threads until the block ends, unless they have been added."""
        if self._threads is None:
            installer, imported = _prepare_threads()
            search_modules(copy_modules())
            imported.install()
            installer.install()
            self._threads = installer

    def __exit__(self, *_: object) -> None:
        if self._threads is not None:
            self._threads.undo()
            self._threads = None
        self._handlers.__exit__()
        if not running.nested():  # a nested world leaves the outer world's references in place
            restore_originals()
        _FOR_HOSTS.undo()
        running.end()
        self._generator.undo()
        self._settings.undo()
        self._zone.__exit__()

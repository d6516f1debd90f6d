"""Load the certificates of an `ssl.SSLContext` from the host's disk, at the paths that the host's environment names.

OpenSSL opens only real files, so it gets an unnamed copy.  Like other C code, it may read a real file that the host does not have.

A context that was created at import is shared by all hosts and runs.  Each process therefore loads into its own *overlay* of that context,
and its connections take their certificates from there.  With `shared_tls_loads`, a load also goes into the context itself.
"""

import _ssl
import os
import re
import ssl
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal
from weakref import WeakKeyDictionary, WeakSet

from ...base.frames import locate_own_code
from ...cpython import openssl
from ...engines.patches import Real, for_hosts_with_real, patch_each
from ...engines.process_state import state_of
from ...fs.nodes import Directory, Inode
from ...threaded.context import as_real_thread
from .. import current as running
from ..escapes import is_importing_package
from ..filesystem.files import files_of, is_real
from ..filesystem.listing import list_real
from ..filesystem.project_overlay import make_absolute

if TYPE_CHECKING:
    from ...machine import Machine

__all__ = ["PATCHES", "apply_context", "find_missed_load"]

_CONTEXT = ssl.SSLContext
_REAL: Any = _ssl._SSLContext
_FILE_VARIABLE, _DEFAULT_FILE, _FOLDER_VARIABLE, _DEFAULT_FOLDER = _ssl.get_default_verify_paths()
_HASHED_NAME = re.compile(r"[0-9a-f]{8}\.r?\d+")

_extended: WeakSet[ssl.SSLContext] = WeakSet()
"""The shared contexts that may have gained trust since an overlay copied it."""

_Kind = Literal["chain", "trust"]
_private_loads: WeakKeyDictionary[ssl.SSLContext, set[tuple[_Kind, str]]] = WeakKeyDictionary()
"""The places at which any process has loaded only into its overlay.  They span runs, so only reports and errors may use them."""


@dataclass
class _Loaded:
    """One process's additions to a context.  `folders` has the names that were loaded from each `capath`."""

    overlay: ssl.SSLContext | None = None
    is_shared: bool = False
    folders: dict[str, set[str]] = field(default_factory=dict)
    private_loads: set[tuple[_Kind, str]] = field(default_factory=set)


def _list_contexts(machine: Machine) -> WeakKeyDictionary[ssl.SSLContext, _Loaded]:
    return state_of(machine).tls_contexts


def _is_real(machine: Machine, path: Any) -> bool:
    """Return True if OpenSSL looks for a path on the real disk.  The project's files that an app has removed or hides stay missing."""
    if not isinstance(path, str | bytes | os.PathLike) or is_real(machine, path):
        return True
    files, name = files_of(machine), os.fsdecode(path)
    absolute = make_absolute(files.directory, name)
    if absolute in machine.disk.mirrored or (files.project is not None and files.project.hides(absolute)):
        return False
    try:
        return files.locate(name).node is None
    except OSError:
        return True


def _find_real(machine: Machine, path: Any) -> Any:
    """Return the argument for OpenSSL.  A relative path finds the project's file even if git ignores it, as it does most keys."""
    files = files_of(machine)
    if files.project is None or not path or not isinstance(path, str | bytes | os.PathLike):
        return path
    name = os.fsdecode(path)
    if name.startswith(("/", "../")):
        return path
    return files.project.find_real(make_absolute(files.directory, name)) or path


def _read_silently(machine: Machine, path: str) -> bytes:
    """Read a file without a disk event.  The time of an implicit load depends on the caches of libraries, so the digest must omit it."""
    node, _ = files_of(machine).find(path)
    return bytes(node.data) if isinstance(node, Inode) else b""


def _list_silently(machine: Machine, path: str) -> set[str]:
    files = files_of(machine)
    node, _ = files.find(path)
    return {*node.names(), *list_real(files, node)} if isinstance(node, Directory) else set()


@contextmanager
def _expose(machine: Machine, path: Any, *, is_implicit: bool = False) -> Iterator[Any]:
    """Yield a real path with the content of the host's file."""
    if _is_real(machine, path):
        yield _find_real(machine, path)
        return
    content = _read_silently(machine, path) if is_implicit else Path(os.fsdecode(path)).read_bytes()
    with as_real_thread(), running.outside():
        copy = tempfile.TemporaryFile()  # noqa: SIM115  # it is closed below, after the host's password function has run
        copy.write(content)
        copy.seek(0)
    with copy:
        yield f"/dev/fd/{copy.fileno()}"


def _create(machine: Machine, real: Real, /, *args: Any, **kwargs: Any) -> Any:
    context = real(*args, **kwargs)
    _list_contexts(machine)[context] = _Loaded()
    return context


def _has_default_paths(context: ssl.SSLContext) -> bool:
    folders = openssl.read_variable(_FOLDER_VARIABLE).split(os.pathsep)
    return not {_DEFAULT_FOLDER, *folders}.isdisjoint(openssl.list_folders(context))


def _create_overlay(context: ssl.SSLContext) -> ssl.SSLContext:
    overlay: ssl.SSLContext = _REAL.__new__(_CONTEXT, ssl.PROTOCOL_TLS_CLIENT)
    openssl.copy_trust(context, overlay)
    return overlay


def _find_loaded(machine: Machine, context: ssl.SSLContext) -> _Loaded:
    """Return the process's additions to a context.  Create the overlay at the first use of a shared one."""
    contexts = _list_contexts(machine)
    if context in contexts or not openssl.AVAILABLE:
        return contexts.setdefault(context, _Loaded())
    if is_importing_package(sys._getframe()):  # the import runs once, so its changes are meant for every host
        return _Loaded()
    overlay = _create_overlay(context)
    loaded = _Loaded(overlay, is_shared=True)
    if _has_default_paths(context):
        _load_defaults(machine, overlay, loaded, has_real_bundle=True)
    return contexts.setdefault(context, loaded)


def _decide_sharing(machine: Machine, context: ssl.SSLContext, loaded: _Loaded, kind: _Kind) -> bool:
    """Return True if the running load into a shared context reaches all hosts.  Otherwise note its place."""
    if not loaded.is_shared:
        return False
    if machine.world.config.shared_tls_loads:
        return True
    load = kind, locate_own_code(sys._getframe())
    loaded.private_loads.add(load)
    _private_loads.setdefault(context, set()).add(load)
    return False


def find_missed_load(machine: Machine, context: ssl.SSLContext, kind: _Kind) -> str:
    """Return the place of a load into a shared context that only other processes have made, or ""."""
    own = _list_contexts(machine).get(context, _Loaded()).private_loads
    missed = _private_loads.get(context, set()) - own
    return min((place for each, place in missed if each == kind), default="")


def _load_if_readable(machine: Machine, target: ssl.SSLContext, path: str) -> bool:
    """Trust the certificates in a file, and return True if that worked.  OpenSSL ignores errors in the files that it finds by itself."""
    try:
        with _expose(machine, path, is_implicit=True) as copy:
            _REAL.load_verify_locations(target, copy)
    except OSError:
        return False
    return True


def _add_folders(machine: Machine, target: ssl.SSLContext, loaded: _Loaded, capath: str) -> None:
    for folder in filter(None, capath.split(os.pathsep)):
        loaded.folders.setdefault(folder, set())
        if _is_real(machine, folder):
            _REAL.load_verify_locations(target, None, _find_real(machine, folder))
    _scan_folders(machine, target, loaded)


def _scan_folders(machine: Machine, target: ssl.SSLContext, loaded: _Loaded) -> None:
    for folder, known in list(loaded.folders.items()):
        if _is_real(machine, folder):
            continue
        with suppress(OSError):
            for name in sorted(_list_silently(machine, folder) - known):
                if _HASHED_NAME.fullmatch(name) and _load_if_readable(machine, target, f"{folder}/{name}"):
                    known.add(name)


def _load_defaults(machine: Machine, target: ssl.SSLContext, loaded: _Loaded, *, has_real_bundle: bool = False) -> None:
    bundle = _find_default(machine, _FILE_VARIABLE, _DEFAULT_FILE)
    if not (has_real_bundle and _uses_real_bundle(machine)):  # parsing it takes longer than most runs
        _load_if_readable(machine, target, bundle)
    _add_folders(machine, target, loaded, _find_default(machine, _FOLDER_VARIABLE, _DEFAULT_FOLDER))


def _uses_real_bundle(machine: Machine) -> bool:
    bundle = _find_default(machine, _FILE_VARIABLE, _DEFAULT_FILE)
    return bundle == (openssl.read_variable(_FILE_VARIABLE) or _DEFAULT_FILE) and _is_real(machine, bundle)


def _find_default(machine: Machine, variable: str, built_in: str) -> str:
    """Return a default path.  The built-in one is often a link into `/etc/ssl`, where the host may have its own file."""
    if variable in os.environ:
        return os.environ[variable]
    with running.outside():
        linked = os.path.realpath(built_in)
    return built_in if _is_real(machine, linked) else linked


def _set_default_verify_paths(machine: Machine, real: Real, context: ssl.SSLContext) -> None:
    loaded = _find_loaded(machine, context)
    if _decide_sharing(machine, context, loaded, "trust"):
        real(context)
        _extended.add(context)
    if loaded.overlay is not None or not openssl.AVAILABLE:
        _load_defaults(machine, loaded.overlay or context, loaded)
        return
    # A library may keep the context for all hosts, as `urlopen` does.  So it gets the real defaults, and only an overlay gets the host's.
    overlay = _create_overlay(context)
    real(context)
    if is_importing_package(sys._getframe()):
        _list_contexts(machine).pop(context, None)
        return
    if _uses_real_bundle(machine):
        openssl.copy_trust(context, overlay)
    loaded.overlay = overlay
    _load_defaults(machine, overlay, loaded, has_real_bundle=True)


def _load_verify_locations(
    machine: Machine, real: Real, context: ssl.SSLContext, cafile: Any = None, capath: Any = None, cadata: Any = None
) -> None:
    loaded = _find_loaded(machine, context)
    targets = [loaded.overlay or context]
    if loaded.overlay is not None and not loaded.is_shared:  # another host may get the context from a cache
        targets.append(context)
    elif _decide_sharing(machine, context, loaded, "trust"):
        targets.append(context)
        _extended.add(context)
    if cafile is not None or cadata is not None or not capath:
        with _expose(machine, cafile) as copy:
            for target in targets:
                real(target, copy, None if capath else capath, cadata)
    if capath:
        for target in targets:
            _add_folders(machine, target, loaded, os.fsdecode(capath))


def _load_cert_chain(
    machine: Machine, real: Real, context: ssl.SSLContext, certfile: Any, keyfile: Any = None, password: Any = None
) -> None:
    loaded = _find_loaded(machine, context)
    targets = [context]
    if loaded.overlay is not None and loaded.is_shared:
        openssl.copy_security_level(context, loaded.overlay)
        targets = [loaded.overlay, context] if _decide_sharing(machine, context, loaded, "chain") else [loaded.overlay]
    with _expose(machine, certfile) as chain, _expose(machine, certfile if keyfile is None else keyfile) as key:
        for target in targets:
            real(target, chain, key, password)


def _load_dh_params(machine: Machine, real: Real, context: ssl.SSLContext, path: Any, /) -> None:
    with _expose(machine, path) as copy, running.outside():  # CPython audits this `open`
        real(context, copy)


def _read_store(machine: Machine, real: Real, context: ssl.SSLContext, /, *args: Any, **kwargs: Any) -> Any:
    return real(_find_loaded(machine, context).overlay or context, *args, **kwargs)


def apply_context(machine: Machine, connection: ssl.SSLObject) -> None:
    """Give a connection the certificates that this process has loaded into its context, and the new files of each `capath`."""
    loaded = _find_loaded(machine, connection.context)
    _scan_folders(machine, loaded.overlay or connection.context, loaded)
    if loaded.overlay is not None:
        if loaded.is_shared and connection.context in _extended:
            openssl.copy_trust(connection.context, loaded.overlay)
        openssl.use_trust(connection, loaded.overlay)
        openssl.use_certificates(connection, loaded.overlay)


PATCHES = patch_each(
    _CONTEXT,
    for_hosts_with_real,
    {
        "__new__": _create,
        "set_default_verify_paths": _set_default_verify_paths,
        "load_verify_locations": _load_verify_locations,
        "load_cert_chain": _load_cert_chain,
        "load_dh_params": _load_dh_params,
        "get_ca_certs": _read_store,
        "cert_store_stats": _read_store,
    },
)

"""Doubt a saved failure that passes although its code is unchanged, and name the circumstances that differ.

The code is the record of `sim/trials/inputs.py`: the program's modules, its data files and its installed packages.  A change to any of them
may be a fix.  A change of the circumstances, such as Python or an environment variable, only hides the failure.

Users publish schedule files, so the whole record stays in the local cache.  A program without data files can also be compared on another
machine, by one digest of its modules.
"""

import json
import os
import platform
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from functools import cache
from hashlib import sha256
from importlib.machinery import PathFinder
from pathlib import Path
lazy from importlib.metadata import PackageNotFoundError, version

import msgspec

from ...properties._secrets.secret_patterns import find_in_text, is_secret_setting
from ...properties.verdict import Status
from ...sim import codec
from ...sim.base.doubts import Doubt, Severity, list_waived
from ...sim.base.opened_files import OPENED
from ...sim.base.origins import find_origin, is_in_site_packages
from ...sim.record import Record
from ...sim.scenario import Scenario
from ...sim.scenario.hash_seed import OWN_SEED
from ...sim.state.packages import is_library, is_user_module
from ...sim.trials.inputs import is_program_file, list_inputs, list_module_files, list_roots
from ..support.local_records import load_record, store_record
from ..support.sources import digest_file, is_project_module, locate_file, name_file
from .stale import has_code_changed, list_server_changes
lazy from ...report.formatting import clean
lazy from ..support.hash_seeds import HASH_SEED, parse_hash_seed

__all__ = ["list_changed_inputs", "list_replay_doubts", "note_inputs"]

_LOCAL_NOTE, _SHARED_NOTE, _OLD_NOTE = "local inputs", "modules", "inputs"
"""The keys of the notes with the name of the local record, with `_Modules`, and with the whole record in release 0.7.0.  They are stored."""
_CODE = "passes-unchanged"
_TOOLS = frozenset({"rich", "pygments", "markdown_it", "mdurl", "networkx", "idna", "iniconfig", "packaging", "_distutils_hack", "py"})
_TOOLS |= {"cryptography", "_cffi_backend", "greenlet", "jinja2", "markupsafe", "rfc8785"}
_TOOLS |= {"_hypothesis_globals", "_hypothesis_pytestplugin"}
"""The packages that Killpoint and pytest load for themselves.  They are code only if the program imports them."""
_RUNNERS = frozenset({"killpoint", "trio", "pytest", "hypothesis"})
"""The packages that are never the program's code."""
_BOOKKEEPING = re.compile(r"_|(OLD)?PWD|SHLVL|PYTEST_.*|COLUMNS|LINES")
_SEED_VARIABLE = "PYTHONHASHSEED"
"""Commands set it themselves, so the seeds are compared instead."""
_LISTED = 12
_MAIN = ("__main__", "__mp_main__")


class _Inputs(msgspec.Struct):
    """The record.  `files` and `packages` have the digests of the code, and the later fields have the circumstances."""

    scenario: str
    mutant: str | None
    files: dict[str, str]
    packages: dict[str, str]
    tools: dict[str, str]
    platform: str
    schedule: str
    variables: dict[str, str] | None
    """None if the circumstances are unknown."""
    neighbours: str = ""
    """The result of `_digest_neighbours`, which is part of the code."""
    has_machine: bool = False
    """Whether `files` has all of the user's loaded modules, because a fix may be in a machine or in its fixtures."""


class _Modules(msgspec.Struct):
    """The part of the record that may be published.  `digest` is the result of `_digest_code`."""

    files: list[str]
    packages: list[str]
    digest: str
    scenario: str
    mutant: str | None
    schedule: str
    has_machine: bool = False


def note_inputs(record: Record, scenario: type[Scenario]) -> dict[str, str]:
    """Store the record of a failure, and return the notes for its file.  Return none if the files may not be the code that ran."""
    if record.failure is None or not hasattr(sys.modules.get(scenario.__module__), "__file__"):
        return {}
    try:
        paths = list_inputs(scenario.mutant(record.schedule.mutant))
        has_machine = record.schedule.machine is not None
        # `paths` has the main module, unless that only launches the tests.
        loaded = [path for name, path in list_module_files() if has_machine and is_user_module(name) and name not in _MAIN]
        files = sorted({*filter(is_program_file, paths), *loaded})
        modules = [path for path in map(Path, files) if path.suffix == ".py" and path.is_file()]
        if any(path.stat().st_ctime > OPENED.loaded_at for path in modules):
            return {}
        imported = _list_imported(modules) - _RUNNERS
        roots = list_roots()
    except OSError:  # a file has gone, and the failure must be saved all the same
        return {}
    tops = {find_origin(path).package for path in paths if is_in_site_packages(path)}
    installed = sorted(filter(str.isidentifier, tops))
    used = imported | (set(filter(is_library, installed)) - _TOOLS)
    packages = {name: _digest_package(name) for name in installed if name in used}
    inputs = _Inputs(
        scenario=scenario.label(),
        mutant=record.schedule.mutant,
        files={name_file(path, roots): digest_file(Path(path)) for path in files},
        packages={name: digest for name, digest in packages.items() if digest},
        tools={name: _find_version(name) for name in installed if name not in packages and name not in codec.versions()},
        platform=_describe_platform(),
        schedule=_digest_schedule(record),
        variables=_digest_variables(),
        has_machine=has_machine,
    )
    inputs.neighbours = _digest_neighbours(inputs.files)
    notes = {_LOCAL_NOTE: store_record(inputs)}
    if all(map(is_project_module, inputs.files)):
        shared = _Modules(
            list(inputs.files), list(inputs.packages), _digest_code(inputs), inputs.scenario, inputs.mutant, inputs.schedule, has_machine
        )
        notes[_SHARED_NOTE] = json.dumps(msgspec.to_builtins(shared), separators=(",", ":"))
    return notes


def list_changed_inputs(filed: codec.Filed) -> list[str]:
    """Return the recorded files and packages whose content differs now."""
    then = _read_note(filed)
    if then is None:
        return []
    roots = list_roots()
    changed = []
    for name, digest in then.files.items():
        now = digest_file(Path(locate_file(name, roots) or name))
        is_of_other_machine = not now and name.startswith("/")
        if now != digest and not is_of_other_machine:
            changed.append(name)
    changed += [f"the package {name}" for name, digest in then.packages.items() if _digest_package(name) not in ("", digest)]
    return [clean(name, 100) for name in changed]


def list_replay_doubts(filed: codec.Filed, record: Record, scenario: type[Scenario], subject: str = "This schedule") -> list[Doubt]:
    """Return the doubt `passes-unchanged`, if it applies to `record`, the run of the file's schedule."""
    then = _read_note(filed)
    if then is None or filed.failure is None or record.status is not Status.VALID:
        return []
    if filed.schedule.machine is not None and not then.has_machine:
        return []
    if _CODE in list_waived(scenario.waive):
        return []
    if then.scenario != scenario.label() or then.mutant != record.schedule.mutant:
        return []
    if has_code_changed(filed, scenario.mutant(filed.schedule.mutant)) or list_changed_inputs(filed):
        return []
    if then.neighbours not in ("", _digest_neighbours(then.files)):
        return []
    message = f"{subject} failed when it was saved, and passes although its code is unchanged."
    differences = "; ".join(_list_differences(then, filed, record))
    if differences:
        message += f" Differences: {differences}."
        remedy = "The bug may still be there. Replay without these differences, or explore again. If one is the fix, delete the file."
    elif then.variables is None:
        message += " This machine has no record of its platform and environment variables."
        remedy = "The bug may still be there. Replay it where it was saved, or explore again. If a setting is the fix, delete the file."
    elif "<locals>" in scenario.__qualname__:
        message += " A function defines the scenario, and may have had other arguments."
        remedy = "The bug may still be there. If the file is from another test, give the two tests different names, and delete it."
    else:
        message += " No recorded circumstance differs."
        remedy = "The bug may still be there. Run `killpoint determinism` to look for a dependence on the real machine."
        remedy += " If a new file is the fix, delete the saved failure."
        return [Doubt(_CODE, Severity.UNKNOWN, message, remedy)]  # nothing explains why the failure is gone
    return [Doubt(_CODE, Severity.WARNING, message, remedy)]


def _read_note(filed: codec.Filed) -> _Inputs | None:
    notes = filed.made_by
    if local := load_record(notes.get(_LOCAL_NOTE, ""), _Inputs):
        return local
    with suppress(KeyError, ValueError, RecursionError, msgspec.ValidationError):
        if _OLD_NOTE in notes:
            return msgspec.convert(json.loads(notes[_OLD_NOTE]), _Inputs)
        return _rebuild_inputs(msgspec.convert(json.loads(notes[_SHARED_NOTE]), _Modules))
    return None


def _rebuild_inputs(shared: _Modules) -> _Inputs | None:
    """Return the record of the code, without circumstances, if this machine has the same code."""
    roots = list_roots()
    files = {name: digest_file(Path(locate_file(name, roots) or name)) for name in shared.files}
    packages = {name: _digest_package(name) for name in shared.packages}
    inputs = _Inputs(shared.scenario, shared.mutant, files, packages, tools={}, platform="", schedule=shared.schedule, variables=None)
    inputs.neighbours, inputs.has_machine = _digest_neighbours(files), shared.has_machine
    return inputs if _digest_code(inputs) == shared.digest else None


def _digest_code(inputs: _Inputs) -> str:
    return _hash(json.dumps([inputs.files, inputs.packages, inputs.neighbours]))


def _list_differences(then: _Inputs, filed: codec.Filed, record: Record) -> Iterator[str]:
    if then.schedule != _digest_schedule(record):
        yield "the schedule in the file"
    yield from _compare(filed.made_by, codec.versions())
    yield from list_server_changes(filed, record)
    seed = parse_hash_seed(filed.made_by)
    if seed is not None:
        yield from _compare({HASH_SEED: str(seed)}, {HASH_SEED: "random" if OWN_SEED is None else str(OWN_SEED)})
    if then.variables is None:
        return
    yield from _compare({"platform": then.platform}, {"platform": _describe_platform()})
    variables = _digest_variables()
    names = {name for name, _ in then.variables.items() ^ variables.items()}
    if seed is not None or _SEED_VARIABLE not in then.variables:  # otherwise it is an older file's only record of its seed
        names.discard(_SEED_VARIABLE)
    if names:
        yield f"environment variables ({_list_variables(names, then.files)})"
    yield from _compare(then.tools, {name: _find_version(name) for name in then.tools})
    yield from (f"the package {clean(name, 40)} is missing" for name in then.packages if not _digest_package(name))


def _compare(then: Mapping[str, str], now: Mapping[str, str]) -> Iterator[str]:
    for name, value in now.items():
        if then.get(name, value) != value:
            yield f"{clean(name, 40)} {clean(then[name], 80) or 'missing'} then, {value or 'missing'} now"


def _list_variables(names: set[str], files: Iterable[str]) -> str:
    """List first the variables that the program mentions, because two machines differ in dozens."""
    mentioned: set[str] = set()
    roots = list_roots()
    for file in files:
        if file.endswith((".py", ".sh")) and (path := locate_file(file, roots)):
            with suppress(OSError):
                mentioned.update(re.findall(r"\w+", Path(path).read_text(errors="replace")))
    ordered = sorted(names, key=lambda name: (name not in mentioned, name))
    listed = ", ".join(clean(name, 60) for name in ordered[:_LISTED])
    return listed if len(names) <= _LISTED else f"{listed} and {len(names) - _LISTED} more"


def _digest_neighbours(files: Iterable[str]) -> str:
    """Return a digest of the names of similar files beside the recorded ones, because a new migration or plugin may be a fix.

    The top folders are left out, since unrelated files come and go there.
    """
    roots = list_roots()
    kinds = {(Path(name).parent, Path(name).suffix): name for name in files if "/" in name and not name.startswith("/")}
    names = []
    for (folder, suffix), name in kinds.items():
        if suffix and (path := locate_file(name, roots)):
            with suppress(OSError):
                names += [f"{folder}/{each.name}" for each in Path(path).parent.iterdir() if each.suffix == suffix]
    return _hash(str(sorted(names)))


def _digest_variables() -> dict[str, str]:
    """Return one byte of each variable's hash, which shows nearly every change.  A secret gets no hash, because CI may share its cache."""
    digests = {}
    for name, value in sorted(os.environ.items()):
        if _BOOKKEEPING.fullmatch(name):
            continue
        is_secret = is_secret_setting(name, value) or any(find_in_text(value))
        digests[name] = "" if is_secret else _hash(f"{name}={value}")[:2]
    return digests


def _digest_schedule(record: Record) -> str:
    document = json.loads(codec.encode(record.schedule.replace(scenario="")), parse_int=float)  # reading turns a time of 1 into 1.0
    del document["made_by"]
    return _hash(json.dumps(document, sort_keys=True))


def _describe_platform() -> str:
    system = os.uname()
    return " ".join([system.sysname, system.release, system.machine, *platform.libc_ver()]).strip()


def _list_imported(modules: Iterable[Path]) -> set[str]:
    return {name for path in modules for name in re.findall(r"(?m)^[ \t]*(?:from|import) (\w+)", path.read_text(errors="replace"))}


@cache
def _digest_package(name: str) -> str:
    """Return a digest of a package's version and files, or "" if it is missing.  Leave out a platform's compiled files."""
    spec = PathFinder.find_spec(name) if name.isidentifier() else None
    if spec is None:
        return ""
    files = [Path(spec.origin)] if spec.origin else []
    for place in spec.submodule_search_locations or ():
        for folder, folders, names in os.walk(place):
            folders[:] = sorted(set(folders) - {"__pycache__", "tests", "locale"})
            files += [Path(folder, file) for file in sorted(names)]
    digests = [digest_file(path) for path in files if path.suffix not in (".so", ".dylib", ".a", ".pyc")]
    return _hash(f"{_find_version(name)} {digests}")


@cache
def _find_version(package: str) -> str:
    with suppress(PackageNotFoundError, ValueError):
        return version(package)
    return ""


def _hash(text: str) -> str:
    return sha256(ascii(text).encode()).hexdigest()[:16]

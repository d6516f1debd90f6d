"""Check for optional packages, programs and servers.  Each check names what is missing on standard error."""

import shutil
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from importlib.util import find_spec

from killpoint.explore.catalog import UnknownScenarioError, find_scenario
from killpoint.sim.processes.errors import ServerError
from killpoint.sim.servers import ServerProgram

INCOMPLETE = 2
"""The exit code of a benchmark that cannot start, or that could not run all of its selected checks."""

_DISTRIBUTIONS = {"paho": "paho-mqtt"}
_LATE_IMPORTS = {"shardex": ["numpy"]}
"""The packages that a scenario imports only when it runs."""


def report_missing(reason: str) -> None:
    """Print why a part of the benchmark is left out."""
    print(f"Skipped: {reason}", file=sys.stderr, flush=True)


def has_packages(*modules: str) -> bool:
    """Return True if all these top-level modules are installed."""
    missing = [module for module in modules if find_spec(module) is None]
    for module in missing:
        report_missing(f"{module} is missing: run `pip install {_DISTRIBUTIONS.get(module, module)}`")
    return not missing


def has_program(program: str, package: str, path: str | None = None) -> bool:
    """Return True if `program` is an executable, or the name of one on the path.  `package` is its Debian package."""
    if shutil.which(program, path=path) is None:
        report_missing(f"{program} is missing: install it, as with `apt install {package}`")
        return False
    return True


def has_server(server: ServerProgram) -> bool:
    """Return True if the executable of one of `killpoint.servers` is installed."""
    try:
        server.find_executable()
    except ServerError as error:
        report_missing(str(error))
        return False
    return True


def can_run(reference: str) -> bool:
    """Return True if a scenario's imports and servers are installed.  Exit if it cannot be loaded for another reason."""
    if not has_packages(*_LATE_IMPORTS.get(reference, [])):
        return False
    try:
        hosts = find_scenario(reference).hosts
    except UnknownScenarioError as error:
        if not isinstance(error.__cause__, ModuleNotFoundError):
            sys.exit(str(error))
        report_missing(str(error))
        return False
    programs = hosts.values() if isinstance(hosts, Mapping) else ()
    return all(has_server(program) for program in programs if isinstance(program, ServerProgram))


@contextmanager
def require_extra(extra: str) -> Iterator[None]:
    """Exit if an import in the block fails, and name the extra of Killpoint that the whole benchmark needs."""
    try:
        yield
    except ImportError as error:
        report_missing(f"this benchmark needs `pip install '.[{extra}]'` ({error})")
        sys.exit(INCOMPLETE)

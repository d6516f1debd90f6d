"""Save the schedules of failed `Cluster` scripts."""

import sys
from binascii import crc32
from pathlib import Path

from ..explore.storage.schedule_files import encode_run, sanitize_name
from ..explore.storage.shared_text import shorten_reference
from ..explore.storage.unchanged import note_inputs
from ..explore.storage.withholding import find_stored_secret, withhold_secrets
from ..explore.support.import_path import note_import_path
from ..explore.support.options import ExploreOptions
from ..properties._support.atomic_write import write_atomically
from ..properties._support.unmasked_files import warn_of_secret
from ..sim import codec
from ..sim.record import Record
from ..sim.scenario import Scenario
from ..sim.schedule import Schedule
lazy from .hypothesis_adapter.examples import is_final_example

__all__ = ["is_final_attempt", "save_script", "script_path"]


def script_path(options: ExploreOptions, scenario: type[Scenario]) -> Path:
    """Return the file for the current test's schedule.  Each failure of a test replaces the previous one.

    It is in a subfolder, because the tests that explore the same scenario replay the files in `.killpoint/` itself.
    """
    name = sanitize_name(options.test or scenario.label())[:100] or "script"
    suffix = f"-{crc32(options.node.encode()):08x}" if options.node else ""
    return options.folder / "scripts" / f"{name}{suffix}.json"


def save_script(path: Path, run: Record | Schedule, scenario: type[Scenario]) -> None:
    """Write a finished run, or the schedule of an unfinished one, atomically."""
    if isinstance(run, Record):
        write_atomically(path, [encode_run(run, scenario, note_inputs(run, scenario), path).encode()])
    else:
        run = run.replace(scenario=shorten_reference(run.scenario, path))
        code = scenario.mutant(run.mutant)._kp_private_hooks().digest_shared_code()
        codec.write(path, withhold_secrets(run, scenario), code=code, notes=note_import_path())
    warn_of_secret(path, find_stored_secret(run.schedule if isinstance(run, Record) else run, scenario))


def is_final_attempt() -> bool:
    """Return False while Hypothesis is searching or shrinking.  Only the example that it reports is worth a file."""
    hypothesis = sys.modules.get("hypothesis")  # slow to import, and a script does not need it
    if hypothesis is None or not hypothesis.currently_in_test_context():
        return True
    return is_final_example()

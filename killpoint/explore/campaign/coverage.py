"""List what a campaign should cover, and measure whether it still reaches new situations.

"No failure in 300 schedules" means more if the later schedules reached nothing new.  This is only a hint, because runs that differ only in
timing count as the same.

A situation is one of:

- a fault kind injected in a phase, or a pair of those
- an operation, an outcome, and its count rounded to a power of two
- an injection point, and its number of hits rounded to a power of two
"""

from collections.abc import Iterable, Iterator
from itertools import combinations
from random import Random

from ...report.campaigns.ledger import Ledger
from ...report.campaigns.stats import Tally
from ...report.formatting import format_count
from ...sim.base.doubts import list_waived
from ...sim.base.marks import name_recovery
from ...sim.fault import Fault, draw_from_mix
from ...sim.recording import property_name
from ...sim.scenario import Scenario
from ...sim.scenario.keys import guess_effects, is_read, list_readers
from ...sim.schedule import QUORUM_SAFE
from ...sim.session import choose_properties
from ..inspection.conditions import declared_conditions
from ..nemeses.base import NemesisLike
from ..nemeses.context import fault_mix
from ..nemeses.selection import requested
from .clock_readings import find_clock_doubts
from .preflight import find_declaration_doubts

__all__ = ["Novelty", "make_empty_tally", "owe_checks", "situations"]


def make_empty_tally(scenario: type[Scenario], mutant: str | None = None, nemesis: str | NemesisLike | None = None) -> Tally:
    """Return an empty tally that lists the faults, operations, injection points and conditions that a campaign should cover."""
    tally = Tally()
    # The name of an entry in a fault mix may differ from the kind of its faults, so draw one fault to find out.
    kinds = [draw_from_mix(kind, Random(0), scenario.cast()).kind() for kind in scenario.faults]
    operations = scenario.mutant(mutant).operations().values()
    functions = [spec.name for spec in operations if spec.weight > 0 or spec.final or spec.lacks_sources]
    aims = {"role": scenario.roles, "phase": scenario.phases, "kill point": scenario.killpoints}
    named = [f"{what} {name}" for what, names in aims.items() for name in names]
    serves_clients = scenario._kp_private_hooks().serves_clients and scenario.mutant(mutant)._kp_draws_calls()
    hosts = scenario.hosts if serves_clients else ()
    tally.expect(faults=kinds, functions=functions, hosts=hosts, aims=named)
    tally.mix = sorted({*kinds, *_sample_kinds(scenario, mutant)})
    tally.liveness = [prop.name for prop in scenario.mutant(mutant).liveness]
    tally.needs_calls = serves_clients
    tally.conditions = dict.fromkeys(declared_conditions(scenario.mutant(mutant)), 0)
    tally.nemeses = {each.name: 0 for each in requested(scenario.mutant(mutant), nemesis)}
    tally.has_chosen_nemeses = bool(tally.nemeses)
    tally.writers = _list_writers(scenario.mutant(mutant))
    tally.guessed_effects = guess_effects(scenario.mutant(mutant).operations())
    tally.given_doubts = list(find_declaration_doubts(scenario.mutant(mutant)))
    if scenario._kp_private_hooks().serves_clients:
        tally.given_doubts += find_clock_doubts(scenario.mutant(mutant))
    tally.waive = list_waived(scenario.mutant(mutant).waive)
    owe_checks(tally.checks, scenario.mutant(mutant), kinds)
    return tally


def owe_checks(ledger: Ledger, scenario: type[Scenario], kinds: Iterable[str] = ()) -> None:
    """Enter the checks that a scenario declares: its properties, and the recovery from each of these kinds of fault."""
    for prop in choose_properties(scenario, QUORUM_SAFE):
        ledger.owe(property_name(prop))
    # Programs without operations check their own recovery, which `NoCrash` judges.
    if scenario.operations() and scenario._kp_private_hooks().serves_clients:
        for kind in kinds:
            ledger.owe(name_recovery(kind))


def _list_writers(scenario: type[Scenario]) -> list[str]:
    operations = scenario.operations()
    readers = {spec.name for spec in list_readers(operations)}
    return [name for name, spec in operations.items() if not is_read(spec) and name not in readers]


def _sample_kinds(scenario: type[Scenario], mutant: str | None) -> Iterator[str]:
    """Yield the fault kinds of the mix.  An entry with a name of its own may draw several."""
    random, cast = Random(0), scenario.cast()
    for entry in fault_mix(scenario, mutant):
        if entry[0] in Fault.registry:
            yield entry[0]
        else:
            yield from (draw_from_mix(entry, random, cast).kind() for _ in range(20))


def situations(tally: Tally) -> Iterator[tuple[object, ...]]:
    """Yield the situations that a tally covers: injected faults and pairs of them, operation outcomes, and injection points."""
    injected = sorted((kind, phase) for kind, phases in tally.struck.items() for phase, number in phases.items() if number)
    for size in (1, 2):
        yield from combinations(injected, size)
    for function, outcomes in tally.operations.items():
        yield from ((function, outcome, number.bit_length()) for outcome, number in outcomes.items() if number)
    yield from ((boundary, number.bit_length()) for boundary, number in tally.boundaries.items() if number)


class Novelty:
    """The number of new situations that each schedule of a campaign reached."""

    def __init__(self) -> None:
        self._seen: set[tuple[object, ...]] = set()
        self._new_per_schedule: list[int] = []

    def add(self, tally: Tally) -> int:
        """Record the next schedule, and return the number of its situations that are new."""
        before = len(self._seen)
        self._seen.update(situations(tally))
        self._new_per_schedule.append(len(self._seen) - before)
        return self._new_per_schedule[-1]

    @property
    def lately(self) -> tuple[int, int]:
        """The number of schedules in the second half of the campaign, and how many of them reached a new situation."""
        later = self._new_per_schedule[len(self._new_per_schedule) // 2 :]
        return len(later), sum(new > 0 for new in later)

    def __str__(self) -> str:
        """Return a one-sentence summary, or an empty string if there are too few schedules."""
        schedules, fresh = self.lately
        if schedules < 2:
            return ""
        met = "reached a new situation (a new combination of faults, outcomes or injection points)"
        return f"{format_count(fresh, 'schedule') if fresh else 'None'} of the last {schedules:,} {met}."

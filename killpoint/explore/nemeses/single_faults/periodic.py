"""List the cases that hold a periodic thread at a file call, while one operation runs.

Random preemptions seldom find such a race, because a call must arrive in the few milliseconds for which the thread is awake.
"""

from collections.abc import Iterator

from ....sim.cpython.switch_points import find_point_after
from ....sim.schedule import Boundary, Place
from ....sim.threaded import classify
from ..rehearsed.holds import hold_thread
from ..rehearsed.rehearsal import CLIENT, Site
from .cases import Case, Rank
from .player import Player

__all__ = ["survey_periodic_threads"]


def survey_periodic_threads(player: Player) -> list[Case]:
    """Continue a survey until its sleeping threads have woken twice, and return the cases of their file calls."""
    world = player.run.world
    if world.stopped or not player.has_served or not player.measure_period():
        return []
    places: dict[tuple[str, Place, int], None] = {}

    def visit(site: Site, _boundary: Boundary) -> bool:
        if site.host != CLIENT and site.event.startswith("disk:") and player.operation is None:
            places.update(dict.fromkeys((site.host, place, hit) for place, hit in _list_places(player)))
        return False

    before = world.event_log.work
    player.rehearsal.aim(visit)
    player.play_periods()
    idle = Case("no fault while idle", None, is_periodic=True, work=world.event_log.work - before, rank=Rank.EARLY)
    cases = [idle] if world.stopped else []  # only a checked run can report the crash
    for host, place, hit in places:
        hold = hold_thread(host, place, hit)
        for spec in player.rehearsal.operations:
            name = f"hold a thread of {host} {place.describe(hit)} during {spec.name}"
            cases.append(idle._replace(name=name, fault=hold, operation=spec.name))
    return cases


def _list_places(player: Player) -> Iterator[tuple[Place, int]]:
    """Yield the places on both sides of the present file call, each with the number of its hit."""
    frame = player.rehearsal.find_caller()
    if frame is None:
        return
    file, line = classify(frame.f_code.co_filename).name, frame.f_lineno
    point = find_point_after(frame.f_code, frame.f_lasti)
    if point is None:  # the end of a `with` block, or a loop over a file.  Both return to their first line
        yield Place(file, line), 2
    else:
        yield Place(file, line, point.call - 1), 1
        yield Place(file, line, point.call), 1

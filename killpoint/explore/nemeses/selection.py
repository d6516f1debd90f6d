"""Find the nemesis that draws a scenario's schedules, by default or by the names given to `--nemesis`."""

from difflib import get_close_matches

from ...sim.scenario import Scenario, ScenarioError
from .base import BACKGROUND, MAIN, REWRITE, Nemesis, NemesisLike, any_of, as_nemesis, first_of, with_background, with_rewrites
from .catalog import BUILT_IN, REPLACEMENTS
from .default import DEFAULT, DEFAULT_MAIN, surround
from .installed import INSTALLED, installed_nemeses
from .poisson import poisson

__all__ = ["available", "is_built_in", "requested", "select"]

_STANDARD = surround(DEFAULT)


def available(scenario: type[Scenario] | None = None) -> dict[str, Nemesis]:
    """Return the built-in nemeses and the scenario's own, by name."""
    own = None if scenario is None else scenario.nemesis
    return BUILT_IN | ({} if own is None else as_nemesis(own).named())


def is_built_in(name: str) -> bool:
    """Return True for the name of a nemesis that comes with Killpoint."""
    return name in BUILT_IN


def select(scenario: type[Scenario], nemesis: str | NemesisLike | None = None) -> Nemesis:
    """Return a nemesis that applies to every schedule.  It falls back on `poisson` if the chosen one does not apply.

    Args:
        scenario: Its `nemesis` attribute is used if the argument is None.
        nemesis: A nemesis, or names separated by commas.  One of the named main nemeses draws each schedule, or a default one if none is
            named.  Every named background nemesis and rewrite is applied to every schedule.

    Raises:
        ScenarioError: a name is unknown.
    """
    if nemesis is None:
        return _STANDARD if scenario.nemesis is None else surround(first_of(scenario.nemesis, poisson))
    if not isinstance(nemesis, str):
        return first_of(nemesis, poisson)
    named = _look_up(scenario, nemesis)
    mains, backgrounds, rewrites = ([each for each in named if each.part == part] for part in (MAIN, BACKGROUND, REWRITE))
    main = first_of(any_of(*mains), poisson) if mains else DEFAULT_MAIN
    return with_rewrites(with_background(main, *backgrounds), *rewrites)


def requested(scenario: type[Scenario], nemesis: str | NemesisLike | None = None) -> list[Nemesis]:
    """Return the nemeses that the user has asked for by name or has written, and so expects to see used."""
    if isinstance(nemesis, str):
        return _look_up(scenario, nemesis)
    chosen = scenario.nemesis if nemesis is None else nemesis
    if chosen is None:
        return []
    return [each for name, each in as_nemesis(chosen).named().items() if name not in DEFAULT.named() or not _contains(chosen, DEFAULT)]


def _contains(outer: NemesisLike, inner: Nemesis) -> bool:
    return outer is inner or any(_contains(child, inner) for child in getattr(outer, "children", ()))


def _look_up(scenario: type[Scenario], names: str) -> list[Nemesis]:
    known = available(scenario)
    wanted = [name.strip().replace("_", "-") for name in names.split(",")]
    known |= installed_nemeses([name for name in wanted if name not in known])
    for name in wanted:
        if name not in known and name in REPLACEMENTS:
            raise ScenarioError(f"the nemesis {name!r} was removed; use {REPLACEMENTS[name]!r}, or the default search")
        if name not in known:
            names_known = [*known, *INSTALLED.names()]
            near = get_close_matches(name, names_known, n=1)
            hint = f"did you mean {near[0]}?" if near else f"there are {', '.join(dict.fromkeys(names_known))}"
            raise ScenarioError(f"{scenario.label()} has no nemesis {name!r}; {hint}")
    return [known[name] for name in dict.fromkeys(wanted)]

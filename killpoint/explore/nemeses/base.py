"""The `Nemesis` type and the functions that combine nemeses.

A nemesis takes a `Context` and returns actions in order of time, or None if it does not apply.  It plays one of three parts:

- A *main* nemesis draws the schedule.
- A *background* nemesis adds faults to the main one's schedule.
- A *rewrite* also takes the finished actions, and returns others in their place.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import islice
from typing import Any

from ...sim.base.frames import defined_at
from ...sim.base.user_errors import AuthorError, describe_user_error, format_location
from ...sim.fault import Fault
from ...sim.scenario import ScenarioError
from ...sim.scenario.schedule_validation import find_unknown_names
from ...sim.schedule import Action, Boundary, Call, Inject
from .calls import drop_placeholders
from .context import MAX_ACTIONS, Context, NotApplicableError

__all__ = [
    "BACKGROUND",
    "MAIN",
    "REWRITE",
    "Nemesis",
    "NemesisError",
    "NemesisLike",
    "any_of",
    "as_nemesis",
    "built_in",
    "chance",
    "first_of",
    "when",
    "with_background",
    "with_rewrites",
]

MAIN, BACKGROUND, REWRITE = "main", "background", "rewrite"

type Draw = Callable[..., Iterable[Action] | None]


class NemesisError(AuthorError):
    """A user's nemesis raised an exception or returned something that is not a valid action."""


@dataclass(frozen=True)
class Nemesis:
    """A named generator of actions, or a combination of such generators.

    Attributes:
        draw: Takes the `Context`, and for a rewrite the actions too.
        name: The name for `--nemesis` and for summaries.  A combination has none.
        about: One line that describes it.
        needs: The features that a scenario must have for the nemesis to apply.
        part: `"main"`, `"background"` or `"rewrite"`.
        children: The nemeses that it combines.
    """

    draw: Draw
    name: str = ""
    about: str = ""
    needs: str = ""
    part: str = MAIN
    children: tuple[Nemesis, ...] = ()

    def __call__(self, ctx: Context, *actions: Sequence[Action]) -> Iterable[Action] | None:
        """Draw the actions, or return None if the nemesis does not apply."""
        place = len(ctx.used)
        found = self.draw(ctx, *actions)
        if found is not None and self.name and self.name not in ctx.used:
            ctx.used.insert(place, self.name)
        return found

    def __repr__(self) -> str:
        return f"<nemesis {self.name or ', '.join(self.named())}>"

    def named(self) -> dict[str, Nemesis]:
        """Return this nemesis and those that it combines, by name.  Each result's `part` is its role in this combination."""
        found = {self.name: self} if self.name else {}
        for child in self.children:
            for name, leaf in child.named().items():
                found.setdefault(name, replace(leaf, part=child.part) if child.part != MAIN else leaf)
        return found


type NemesisLike = Nemesis | Draw
"""A `Nemesis`, or a plain function or generator function of a `Context`."""


def built_in(needs: str = "", part: str = MAIN) -> Callable[[Draw], Nemesis]:
    """Return a decorator for a nemesis of Killpoint's own, whose actions are trusted to be valid and sorted."""
    return lambda draw: Nemesis(draw, _name_of(draw), _summary_of(draw), needs, part)


def as_nemesis(function: NemesisLike) -> Nemesis:
    """Wrap a user's function, so that its actions are sorted and checked against the scenario.

    Raises:
        ScenarioError: it is not callable.
    """
    if isinstance(function, Nemesis):
        return function
    if not callable(function):
        raise ScenarioError(f"{function!r} is not a nemesis: give a function of a Context, or one from killpoint.nemeses")
    name = _name_of(function)

    def draw(ctx: Context, *given: Sequence[Action]) -> list[Action] | None:
        header = ctx.header
        try:
            actions = list(islice(function(ctx, *given) or (), MAX_ACTIONS))
        except NotApplicableError as reason:
            ctx.refusals[name] = str(reason)
            actions = []
        except AuthorError:
            raise
        except Exception as error:
            raise NemesisError(f"the nemesis {name} failed: {describe_user_error(error)}") from error
        if not actions:
            ctx.header = header
            return None
        for problem in _problems(actions, ctx):
            raise NemesisError(f"the nemesis {name}{format_location(defined_at(function))} yielded {problem}")
        actions.sort(key=lambda action: action.at)
        if not ctx.used:  # the main nemesis decides how long background faults last
            ctx.swarm.start, ctx.swarm.span = 0.0, actions[-1].at
        return actions

    return Nemesis(draw, name, _summary_of(function))


def _problems(actions: Sequence[Any], ctx: Context) -> Iterator[str]:
    for action in actions:
        if not isinstance(action, Call | Inject):
            hint = "use `yield from` for a list" if isinstance(action, list) else "use ctx.inject(...) or ctx.call(...)"
            yield f"a {type(action).__name__}, which is not an action: {hint}"
        elif not isinstance(action.at, int | float) or not 0 <= action.at < 1e9:
            yield f"an action at {action.at!r}, but virtual time starts at 0 and counts seconds"
        elif isinstance(action, Inject) and not (isinstance(action.fault, Fault) and isinstance(action.boundary, Boundary | None)):
            yield f"{action!r}, but Inject takes a time, a Fault and optionally a Boundary"
    named = actions if ctx.has_calls else drop_placeholders(actions)
    for _field, _index, problem in find_unknown_names(ctx.header.replace(actions=tuple(named)), ctx.scenario):
        yield f"an invalid {problem}"


def _name_of(function: object) -> str:
    function = getattr(function, "func", function)  # of functools.partial
    return getattr(function, "__name__", type(function).__name__).strip("_<>").replace("_", "-")


def _summary_of(function: object) -> str:
    return (getattr(function, "func", function).__doc__ or "").strip().partition("\n")[0]


# -- choosing ---------------------------------------------------------------------------------------


def first_of(*nemeses: NemesisLike) -> Nemesis:
    """Combine nemeses so that the first one that applies draws the schedule.

    Args:
        *nemeses: Nemeses or functions of a `Context`, in order of preference.

    Returns:
        A nemesis that applies if any of them does.
    """
    children = tuple(map(as_nemesis, nemeses))
    return Nemesis(lambda ctx, *actions: _try_each(children, ctx, *actions), children=children)


def any_of(*nemeses: NemesisLike) -> Nemesis:
    """Combine nemeses so that a random one of those that apply draws each schedule.

    Args:
        *nemeses: Nemeses or functions of a `Context`.  All have the same weight.

    Returns:
        A nemesis that applies if any of them does.
    """
    children = tuple(map(as_nemesis, nemeses))
    return Nemesis(lambda ctx, *actions: _try_each(ctx.random.sample(children, len(children)), ctx, *actions), children=children)


def _try_each(nemeses: Sequence[Nemesis], ctx: Context, *actions: Sequence[Action]) -> Iterable[Action] | None:
    return next((found for nemesis in nemeses if (found := nemesis(ctx, *actions)) is not None), None)


def when(test: Callable[[Context], object], nemesis: NemesisLike, otherwise: NemesisLike | None = None) -> Nemesis:
    """Choose between two nemeses with a condition.

    Args:
        test: Called with the `Context` of each schedule.
        nemesis: Used if `test` returns a true value.
        otherwise: Used if `test` returns a false value.  If None, the result does not apply to that schedule.

    Returns:
        The combined nemesis.
    """
    children = tuple(as_nemesis(each) for each in (nemesis, otherwise) if each is not None)

    def draw(ctx: Context, *actions: Sequence[Action]) -> Iterable[Action] | None:
        return _try_each(children[:1] if test(ctx) else children[1:], ctx, *actions)

    return Nemesis(draw, children=children)


def chance(probability: float, nemesis: NemesisLike, otherwise: NemesisLike | None = None) -> Nemesis:
    """Choose between two nemeses at random for each schedule.

    Args:
        probability: The probability of using `nemesis`, from 0 to 1.
        nemesis: A nemesis, or a function of a `Context`.
        otherwise: Used for the other schedules.  If None, the result does not apply to them.

    Returns:
        The combined nemesis.

    Raises:
        ScenarioError: `probability` is not a number from 0 to 1.

    Example:
        >>> from killpoint import nemeses
        >>> chance(0.3, nemeses.leader_churn, otherwise=nemeses.poisson)
        <nemesis leader-churn, poisson>
    """
    if not isinstance(probability, int | float) or not 0 <= probability <= 1:
        raise ScenarioError(f"chance() takes a probability from 0 to 1 first, not {probability!r}")
    return when(lambda ctx: ctx.random.random() < probability, nemesis, otherwise)


# -- layering ---------------------------------------------------------------------------------------


def with_background(main: NemesisLike, *backgrounds: NemesisLike) -> Nemesis:
    """Add background faults to the schedules of a nemesis.

    Args:
        main: Draws the schedule.
        *backgrounds: Each one that applies adds its actions, merged in order of time.

    Returns:
        A nemesis that applies whenever `main` does.
    """
    first, others = as_nemesis(main), [replace(as_nemesis(each), part=BACKGROUND) for each in backgrounds]

    def draw(ctx: Context) -> Iterable[Action] | None:
        outer = len(ctx.backgrounds)
        ctx.backgrounds += others
        actions = first(ctx)  # the director draws the backgrounds itself, because it must see their effect
        if actions is None:
            del ctx.backgrounds[outer:]
            return None
        added = ctx.draw_backgrounds(outer)
        return heapq.merge(added, actions, key=lambda action: action.at)

    return Nemesis(draw, children=(first, *others))


def with_rewrites(main: NemesisLike, *rewrites: NemesisLike) -> Nemesis:
    """Post-process the schedules of a nemesis.

    Args:
        main: Draws the schedule.
        *rewrites: Applied in order.  Each takes the `Context` and the actions, and returns new actions or None to keep them.

    Returns:
        A nemesis that applies whenever `main` does.
    """
    first, others = as_nemesis(main), [replace(as_nemesis(each), part=REWRITE) for each in rewrites]

    def rewrite(ctx: Context, drawn: Iterable[Action]) -> Iterator[Action]:
        actions = list(islice(drawn, MAX_ACTIONS))
        for other in others:
            changed = other(ctx, actions)
            actions = actions if changed is None else list(islice(changed, MAX_ACTIONS))
        yield from actions

    def draw(ctx: Context) -> Iterable[Action] | None:
        actions = first(ctx)
        return None if actions is None else rewrite(ctx, actions)

    return Nemesis(draw, children=(first, *others))

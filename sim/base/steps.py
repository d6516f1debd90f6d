"""The part of a schedule that names a state machine and the calls of its user's rules."""

from typing import Annotated, Any, Literal

import msgspec

__all__ = ["Drawn", "MachineSteps", "Step"]


class Drawn(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A value that a rule got from Hypothesis.

    Attributes:
        name: The argument's name, or "" for a value of `data.draw`.
        text: The value as a reader sees it.  Without a name and a text, `choices` were made directly, as by a value of `st.randoms()`.
        source: A replay reads `text` as a `literal` or as a variable of a `bundle`, gives `choices` to the strategy, or passes `data`.
            With `value`, it restores the field of that name.
        choices: The numbers and strings from which the strategy has built the value, as literals.
        value: The result of `to_json`, for a value that is not a literal.
    """

    name: str
    text: str
    source: Literal["literal", "bundle", "choices", "data", "value"] = "literal"
    choices: tuple[str, ...] = ()
    value: Any = None


class Step(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """One call of a rule.  Without `rule`, the step only checks the invariants.

    Attributes:
        after: The number of actions at the time `at` that come first, without those that rules have made.
        waits: If False, the step follows the previous step or action at once, and `at` only orders them.
        results: The variables that the rule has added to bundles.
    """

    at: Annotated[float, msgspec.Meta(ge=0, lt=1e9)]
    rule: str = ""
    values: tuple[Drawn, ...] = ()
    after: int = 0
    waits: bool = True
    results: tuple[str, ...] = ()

    def describe(self) -> str:
        """Return the step as a line of a report."""
        if not self.rule:
            return "check the invariants"
        arguments = ", ".join(f"{each.name}={each.text}" for each in self.values if each.name)
        draws = ", ".join(each.text for each in self.values if each.text and not each.name)
        text = f"state.{self.rule}({arguments})"
        if self.results:
            text = f"{', '.join(self.results)} = {text}"
        return f"{text}, drawing {draws}" if draws else text


class MachineSteps(msgspec.Struct, frozen=True, omit_defaults=True, forbid_unknown_fields=True):
    """A state machine whose rules and invariants belong to a run.

    Attributes:
        reference: `file.py:Class`, or the pytest test that creates the machine.
        name: The name of its class.
        check: The rule or invariant that has failed.  A run that does not evaluate it is `unknown`.
        is_restricted: Whether the user has replaced or removed standard rules.  Shrinking then adds no new kind of action.
        position: The number of machines that its test runs before it.
    """

    reference: str
    name: str
    check: str
    is_restricted: bool = False
    steps: tuple[Step, ...] = ()
    position: int = 0

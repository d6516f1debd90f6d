"""`ClusterMachine`: a Hypothesis state machine whose rules are the methods of a `Cluster`."""

from ...sim.scenario import ScenarioError
from .base_machine import BaseMachine
from .standard.overrides import restrict_to_standard_rules
from .standard.standard_rules import install_rules
from .standard.standard_steps import StandardSteps

__all__ = ["ClusterMachine"]

__tracebackhide__ = True  # pytest shows the user's frames only


class ClusterMachine(StandardSteps, BaseMachine):
    """A `RuleBasedStateMachine` over a simulated cluster.  Subclass it, set `scenario`, and add your own rules and invariants::

        class StoreMachine(ClusterMachine):
            scenario = Store

            @invariant()
            def at_most_one_primary(self):
                assert len(self.cluster.find(role="primary")) <= 1

        TestStore = StoreMachine.TestCase

    The subclass gets a rule `call_NAME` for each operation, `advance`, and the methods below whose faults are in the scenario's
    mix.  Override a method to replace its rule, or set it to None to remove the rule.  Unlike the methods of `Cluster`, a fault that does
    not apply does nothing here, so that shrinking can delete any earlier step.  These methods obey the limits of the mix: a
    fault ends after `longest` at the latest, and does nothing to a host that the mix spares.

    Half of a search's work goes to the schedules of `explore`, with your invariants after each action.  Without rules of your own, nearly
    all does, and none if only your rules write.  A fifth does if only your rules check anything.  Hypothesis draws the steps of
    the other runs.

    `follow_schedule`, `inject_at`, `hand_over` and `run_long` leave out the faults and calls of a rule that is overridden or removed.
    Without the standard `inject_background`, the machine injects only the kinds of fault in the mix.
    """

    def __init_subclass__(cls) -> None:
        """Add the rules that fit the scenario."""
        super().__init_subclass__()
        if getattr(cls, "nemesis", None) is not None:
            raise ScenarioError(f"{cls.__name__}.nemesis has no effect, because Hypothesis draws the steps; subclass machine(...) instead")
        if hasattr(cls, "scenario"):
            install_rules(cls)
            cls._kp_followed_scenario = restrict_to_standard_rules(cls)

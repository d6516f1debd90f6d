"""`killpoint nemeses [SCENARIO]`: list the nemeses that `--nemesis` accepts."""

from argparse import Namespace

from ..explore.generate import check_nemesis
from ..explore.nemeses.installed import INSTALLED
from ..explore.nemeses.selection import available
from ..explore.support.errors import NemesisRefusedError
from ..report.formatting import clean
from ..report.verdicts import columns
from ..sim.scenario import Scenario, ScenarioError
from .arguments import VALID
from .console import print_json, show
from .plugins import load_and_warn
from .scenarios import load_valid_scenario

__all__ = ["run"]


def run(options: Namespace) -> int:
    """List the nemeses.  With a scenario, include its own and mark those that do not apply."""
    scenario = None if options.scenario is None else load_valid_scenario(options.scenario, None)
    nemeses = available(scenario)
    nemeses |= {name: each for name, each in load_and_warn(INSTALLED).items() if name not in nemeses}
    refusals = {name: "" if scenario is None else _describe_refusal(scenario, name) for name in nemeses}
    if options.json:
        applies = {name: {} if scenario is None else {"applies": not refusal} for name, refusal in refusals.items()}
        print_json({name: {"part": each.part, "about": each.about, "needs": each.needs, **applies[name]} for name, each in nemeses.items()})
    else:
        show(columns([(clean(name), each.part, clean(refusals[name] or each.about)) for name, each in nemeses.items()]))
    return VALID


def _describe_refusal(scenario: type[Scenario], name: str) -> str:
    try:
        check_nemesis(scenario, name)
    except NemesisRefusedError as error:
        return f"(does not apply: {error.detail})"
    except ScenarioError as error:
        return f"(does not apply: {error})"
    return ""

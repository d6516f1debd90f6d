"""The first passes for a schedule whose system stops working.  Each of its failing runs is costly."""

from ....sim.recovery import list_crashes
from ....sim.schedule import Inject, Schedule, find_last_time
from ..runner import CandidateRunner


def delete_after_last_success(runner: CandidateRunner) -> None:
    """Delete the actions after the last success of the stalled operation, or else only the faults or calls.  Cost: up to seven runs.

    The later calls only fail, and the checks make calls of their own.
    """
    record, actions = runner.record, runner.schedule.actions
    evidence = record.failure.evidence if record.failure else None
    stalled = {record.history.operation(number).function for number in evidence.operations[-1:]} if evidence else set()
    end = find_last_time(actions)
    calls = [call for call in record.history.client_calls if call.invoked_at <= end and (not stalled or call.function in stalled)]
    success = max((call.invoked_at for call in calls if call.ok), default=0.0)
    # The stall may begin only with the next call, as when a fault interrupts it.
    failure = next((call.completed_at or end for call in calls if call.invoked_at > success), end)
    candidates = [[action for action in actions if action.at <= time] for time in (success, failure)]
    candidates.append([action for action in actions if action.at <= failure or not isinstance(action, Inject)])
    candidates += [[action for action in actions if action.at <= time or isinstance(action, Inject)] for time in (success, failure)]
    schedule = runner.schedule
    if schedule.steps:  # the later steps would make their actions again
        steps = [[step for step in schedule.steps if step.at <= time] for time in (success, failure)]
        if runner.attempt_each(
            schedule.replace(actions=tuple(kept)).with_steps(early) for kept, early in zip(candidates, steps, strict=False)
        ):
            return
    runner.attempt_each(schedule.replace(actions=tuple(kept)) for kept in candidates)


def keep_crashes_of_one_host(runner: CandidateRunner) -> None:
    """Delete the faults that crash any host but one.  Cost: up to one run for each crashed host.

    A stall after more crashes than the scenario tolerates takes several reruns to prove, and may turn out to be excused.
    """
    record, actions = runner.record, runner.schedule.actions
    struck = {host for strike in record.strikes for host in strike.hosts}
    crashes = [(crash.host, crash.time) for crash in list_crashes(record.history, struck)]
    victims = {strike.action: {host for host in strike.hosts if (host, strike.time) in crashes} for strike in record.strikes}

    def spare_others(host: str) -> Schedule:
        kept = [action for place, action in enumerate(actions) if victims.get(place, set()) <= {host}]
        return record.schedule.replace(actions=tuple(kept))

    hosts = list(dict.fromkeys(host for host, _ in crashes))
    if len(hosts) > 1:
        runner.attempt_each(map(spare_others, hosts))

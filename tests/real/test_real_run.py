"""Programs in a real run are killed, paused and partitioned, and checked by the same properties as in the simulator."""

import os
import subprocess
import sys
from collections import Counter

import pytest

from killpoint.explore.catalog import find_scenario
from killpoint.properties.history import Incident, Observe
from killpoint.properties.verdict import Status
from killpoint.real.run import FolderError, run_for_real
from killpoint.sim import codec
from killpoint.sim.faults import ClockJump, ClockSkew, Flap, Kill, Loss, MemoryLimit, Partition, Pause, PowerLoss
from killpoint.sim.faults.disk import BitRot, DiskFull, TruncatedFile
from killpoint.sim.faults.membership import AddHost, RemoveHost, RollingRestart
from killpoint.sim.scenario import ScenarioError
from killpoint.sim.schedule import Boundary, Call, Inject, Load, Schedule
from killpoint.sim.session import run as run_simulated

pytestmark = pytest.mark.slow

FILE = "tests/real/real_registers.py"
KEPT = f"{FILE}:KeptRegister"


@pytest.fixture(autouse=True)
def root(request, monkeypatch):
    monkeypatch.chdir(request.config.rootpath)


def both(schedule, folder):
    """The record of a schedule's simulated run, and that of its real one."""
    scenario = find_scenario(schedule.scenario)
    return run_simulated(schedule, scenario), run_for_real(schedule, scenario, folder, reference=schedule.scenario)


def shape(record):
    """Summarize a run without its times."""
    operations = [(op.process, op.function, op.argument, op.outcome, op.result) for op in record.history.operations]
    strikes = [(strike.fault, strike.effect, strike.hosts) for strike in record.strikes]
    verdicts = [(verdict.name, verdict.status) for verdict in record.verdicts]
    changes = [(e.kind, e.host) for e in record.history if isinstance(e, Incident) and e.kind not in ("start", "strike")]
    return operations, strikes, verdicts, changes


def observed(record, host):
    return [dict(event.values) for event in record.history if isinstance(event, Observe) and event.host == host]


TORTURE = (
    Call(0.1, "c1", "write", {"value": 1}),
    Inject(0.5, Kill(target="n1", duration=0.1)),
    Call(3.5, "c2", "read", {"through": "n2"}),
    Inject(3.7, Pause(target="n2", duration=0.6)),
    Call(3.8, "c2", "read", {"through": "n2"}),
    Inject(5.5, Partition(target="n1", shape="isolate", duration=1.8)),
    Call(5.6, "c1", "write", {"value": 2}),
    Call(7.8, "c1", "read", {"through": "n1"}),
    Inject(8.0, Kill(target="keeper", duration=0.1), Boundary("keeper", "before-write")),
    Call(8.2, "c2", "write", {"value": 3}),
    Call(11.2, "c1", "read", {"through": "n3"}),
)
"""Build a schedule with spare seconds for process startup on a busy machine."""


@pytest.mark.real_time
@pytest.mark.smoke
def test_one_schedule_both_ways_has_the_same_verdicts_and_the_same_shape(tmp_path):
    schedule = Schedule(KEPT, 1, TORTURE, budget="unlimited")
    simulated, real = both(schedule, tmp_path / "run")
    assert shape(real) == shape(simulated)
    assert real.status is Status.VALID
    assert observed(real, "n1") == observed(simulated, "n1")
    assert Counter(op.outcome.value for op in real.history.operations) == {"ok": 5, "info": 2}
    assert (tmp_path / "run/n1/disk/register/log").stat().st_size in (8, 16)
    assert real.trace is not None
    delivered = [event for event in real.trace if event.kind == "deliver" and event.detail["sender"] != "world"]
    assert all(event.cause is not None and event.cause < event.index for event in delivered)


@pytest.mark.real_time
def test_a_write_that_was_only_in_memory_is_lost_both_ways(tmp_path):
    actions = (
        Call(0.1, "c1", "write", {"value": 1}),
        Inject(0.5, Kill(target="n1", duration=0.1)),
        Call(3.5, "c2", "read", {"through": "n3"}),
    )
    simulated, real = both(Schedule(KEPT, 1, actions, mutant="forgetful"), tmp_path)
    # The simulation stops at the invalid read.  A real run finishes its recovery phase and is checked afterward.
    assert shape(real)[:2] == shape(simulated)[:2]
    assert shape(real)[3] == [*shape(simulated)[3], ("calm", None)]
    assert real.failure is not None
    assert real.failure.signature == simulated.failure.signature
    assert real.failure.reason == simulated.failure.reason


@pytest.mark.real_time
def test_an_issuance_cluster_loses_nothing_when_its_leader_is_killed_between_two_steps(tmp_path):
    actions = (
        Call(1.5, "c1", "issue", {"document": 1, "issuer": "court"}),
        Inject(2.2, Kill(target="leader", duration=0.1), Boundary("leader", "after-cas-store")),
        Call(2.3, "c2", "issue", {"document": 2, "issuer": "court"}),
    )
    scenario = find_scenario("civictrust")
    real = run_for_real(Schedule("civictrust", 1, actions), scenario, tmp_path, reference="civictrust")
    assert [(verdict.name, verdict.reason) for verdict in real.verdicts if verdict.status is not Status.VALID] == []
    assert [strike.effect for strike in real.strikes] == ["struck"]
    assert real.strikes[0].ended > real.strikes[0].time
    assert [op.outcome.value for op in real.history.operations if op.function == "issue"] == ["ok", "ok"]


@pytest.mark.real_time
def test_hosts_are_added_and_removed_and_a_deployment_changes_their_programs_both_ways(tmp_path):
    reference = f"{FILE}:Deployed"
    actions = (
        Inject(0.1, AddHost()),
        # A process may take more than a second to start on a busy machine, and the next is to go only then.
        Inject(2.0, RollingRestart(version="second", gap=2.4, downtime=0.1)),
        Call(10.0, "c1", "version", {"host": "n1"}),
        Call(10.1, "c2", "version", {"host": "n3"}),
        Inject(10.3, RemoveHost(target="n2")),
        Call(10.4, "c1", "version", {"host": "n2"}),
    )
    simulated, real = both(Schedule(reference, 1, actions, budget="unlimited"), tmp_path)
    assert shape(real) == shape(simulated)
    assert [op.result for op in real.history.operations] == ["second", "first", None]
    assert [observed(real, name)[-1]["peers"] for name in ("n1", "n3")] == [("n2", "n3"), ("n1", "n2")]


@pytest.mark.real_time
def test_services_with_sockets_of_their_own_are_found_by_name_and_cut_off_both_ways(tmp_path):
    reference = f"{FILE}:Listed"
    ask = [
        Call(0.3, "c1", "name_of", {"through": "n1", "of": "n1"}),
        Call(0.4, "c2", "name_of", {"through": "n3", "of": "n2"}),
        Inject(0.8, Partition(target="n2", duration=1.6)),
        Call(0.9, "c1", "name_of", {"through": "n3", "of": "n1"}),
        Call(1.0, "c2", "name_of", {"through": "n1", "of": "n2"}),
        Call(1.9, "c1", "name_of", {"through": "n2", "of": "n2"}),
        Inject(3.0, Kill(target="n1", duration=0.5)),
        Call(3.1, "c1", "name_of", {"through": "n2", "of": "n1"}),
        Call(6.5, "c2", "name_of", {"through": "n2", "of": "n1"}),
    ]
    simulated, real = both(Schedule(reference, 1, tuple(ask), budget="unlimited"), tmp_path)
    assert [op.result or op.outcome.value for op in real.history.operations] == ["n1", "n2", "n1", "info", "n2", "ok", "n1"]
    assert shape(real) == shape(simulated)
    assert (tmp_path / "n2/disk/name.txt").read_text() == "n2"


@pytest.mark.real_time
def test_programs_that_crash_exit_return_or_spin_get_their_verdict_and_leave_nothing_behind(tmp_path):
    scenario = find_scenario(f"{FILE}:OddPrograms")
    schedule = Schedule(f"{FILE}:OddPrograms", 1, (Call(0.6, "c1", "read", {"through": "n1"}),))
    real = run_for_real(schedule, scenario, tmp_path, reference=schedule.scenario)
    crashes = {event.host: event.detail for event in real.history if isinstance(event, Incident) and event.kind == "crash"}
    assert {host: detail["error"] for host, detail in crashes.items()} == {"n2": "KeyError", "n3": "Exit"}
    assert "real_registers.py" in crashes["n2"]["where"]
    assert "status 7" in crashes["n3"]["message"]
    # The host is restarted in the recovery phase, as in the simulator.
    assert [event.host for event in real.history if isinstance(event, Incident) and event.kind == "exit"] == ["n4", "n4"]
    assert real.failure is not None
    assert real.failure.name == "NoCrash"
    assert [op.outcome.value for op in real.history.operations] == ["ok"]
    assert not living()


@pytest.mark.real_time
def test_misbehaving_programs_get_a_verdict_and_leave_no_processes(tmp_path):
    reference = f"{FILE}:Hostile"
    actions = (
        Call(0.3, "c1", "leaves"),
        Inject(0.6, Kill(target="n1", duration=0.1)),
        Call(3.0, "c2", "write", {"value": 1}),
    )
    real = run_for_real(Schedule(reference, 1, actions, budget="unlimited"), find_scenario(reference), tmp_path, reference=reference)
    crashes = {event.host: event.detail for event in real.history if isinstance(event, Incident) and event.kind == "crash"}
    assert {host: detail["error"] for host, detail in crashes.items()} == {"n2": "Exit", "n3": "BrokenTextError", "c1": "SystemExit"}
    assert crashes["n3"]["message"] == "a BrokenTextError whose text cannot be made"
    assert [event.kind for event in real.history if isinstance(event, Incident) and event.host == "n1"] == ["start", "kill", "restart"]
    assert real.ended < 20
    # The child of the first incarnation died with it, and that of the second with the run.
    child = tmp_path / "n1/disk/child.txt"
    assert child.read_text() == "2"
    child.unlink()
    assert not child.exists()
    assert not living()


@pytest.mark.real_time
def test_a_stream_loses_nothing_to_a_partition_though_its_reader_gives_up_waiting(tmp_path):
    reference = f"{FILE}:Streams"
    schedule = Schedule(reference, 1, (Inject(1.0, Partition(target="n2", duration=0.7)),), budget="unlimited")
    simulated, real = both(schedule, tmp_path)
    assert shape(real) == shape(simulated)
    read = observed(real, "n2")[-1]["read"]
    assert read > 300


@pytest.mark.real_time
def test_messages_to_a_paused_host_do_not_block_the_supervisor(tmp_path):
    flapping = (
        Inject(0.3, Pause(target="n3", duration=2.0)),
        Inject(0.4, Flap(target="n2", period=0.005, duration=1.5)),
        Call(2.6, "c1", "write", {"value": 1}),
        Call(3.2, "c2", "read", {"through": "n3"}),
    )
    real = run_for_real(Schedule(KEPT, 1, flapping, budget="unlimited"), find_scenario(KEPT), tmp_path, reference=KEPT)
    assert [op.outcome.value for op in real.history.operations] == ["ok", "ok"]
    assert real.ended < 8


@pytest.mark.real_time
def test_a_memory_limit_reaches_the_program_and_its_next_incarnation_both_ways(tmp_path):
    reference = f"{FILE}:Accounts"
    actions = (
        Call(0.2, "c1", "limit"),
        Inject(0.5, MemoryLimit(target="n1", bytes=4096, duration=4.5)),
        Call(0.8, "c1", "limit"),
        Inject(1.0, Kill(target="n1", duration=0.1)),
        Call(4.0, "c1", "limit"),
        Call(5.5, "c1", "limit"),
    )
    simulated, real = both(Schedule(reference, 1, actions, budget="unlimited"), tmp_path)
    assert shape(real) == shape(simulated)
    assert [op.result for op in real.history.operations] == ["none", 4096, 4096, "none"]


@pytest.mark.real_time
@pytest.mark.smoke
def test_wall_clocks_are_set_wrong_and_right_again_both_ways(tmp_path):
    reference = f"{FILE}:Clocks"
    actions = (
        Call(0.2, "c1", "ahead"),
        Inject(0.5, ClockSkew(target="n1", seconds=600.0, duration=0.8)),
        Call(0.8, "c1", "ahead"),
        Call(1.6, "c1", "ahead"),
        Inject(2.0, ClockJump(target="n1", seconds=-7200.0)),
        Call(2.3, "c1", "ahead"),
        Inject(2.5, Kill(target="n1", duration=0.1)),
        Call(5.5, "c1", "ahead"),
    )
    simulated, real = both(Schedule(reference, 1, actions, budget="unlimited"), tmp_path)
    assert [op.result for op in simulated.history.operations] == [(0,) * 6, (600,) * 6, (0,) * 6, (-7200,) * 6, (-7200,) * 6]
    assert shape(real) == shape(simulated)


@pytest.mark.real_time
def test_files_are_damaged_alike_both_ways_and_only_the_one_that_is_named(tmp_path):
    reference = f"{FILE}:Clocks"
    actions = (
        Inject(0.5, Kill(target="n1", duration=3.0)),
        Inject(0.8, BitRot(target="n1", file="log/one", place=3)),
        Inject(0.9, TruncatedFile(target="n1", file="log/two")),
        Inject(1.0, BitRot(target="n1", file="log/none")),
        Inject(1.1, BitRot(target="n1", place=8 * 16 + 9)),
        Call(7.0, "c1", "read"),
    )
    simulated, real = both(Schedule(reference, 1, actions, budget="unlimited"), tmp_path)
    details = ["bit 3 of byte 0 of log/one", "log/two lost 8 bytes", "", "bit 1 of byte 1 of log/two"]
    for record in (simulated, real):
        assert [strike.detail for strike in record.strikes if strike.fault != "kill"] == details
        assert [strike.effect for strike in record.strikes] == ["struck", "struck", "struck", "nothing", "struck"]
        assert [op.result for op in record.history.operations] == [(b"\x08" + bytes(15), b"\x00\x02" + bytes(6))]
    assert (tmp_path / "n1/disk/log/one").read_bytes() == b"\x08" + bytes(15)


@pytest.mark.real_time
def test_a_simulator_only_fault_reports_no_effect(tmp_path):
    schedule = Schedule(KEPT, 1, (Inject(0.1, DiskFull(target="n1", duration=0.1)),))
    (strike,) = run_for_real(schedule, find_scenario(KEPT), tmp_path, reference=KEPT).strikes
    assert (strike.effect, strike.detail) == ("nothing", "cannot be injected in a real run")


@pytest.mark.real_time
def test_a_stopped_run_is_checked_on_its_partial_history(tmp_path):
    lasted = [0.0]
    schedule = Schedule(KEPT, 1, (Call(0.0, "c1", "read", {"through": "n1"}), Call(60.0, "c1", "read", {"through": "n1"})))
    real = run_for_real(
        schedule,
        find_scenario(KEPT),
        tmp_path,
        reference=KEPT,
        each=lambda seconds, _what: lasted.append(seconds),
        stop=lambda: lasted[-1] > 1.0,
    )
    assert [op.outcome.value for op in real.history.operations] == ["ok"]
    assert real.ended < 10
    assert real.status is Status.VALID


def test_a_non_empty_folder_is_rejected_and_left_alone(tmp_path):
    (tmp_path / "mine").write_text("precious")
    with pytest.raises(FolderError, match=r"is not empty: give a new"):
        run_for_real(Schedule(KEPT, 1), find_scenario(KEPT), tmp_path, reference=KEPT)
    with pytest.raises(FolderError, match=r"cannot be used: (Not a directory|File exists)"):
        run_for_real(Schedule(KEPT, 1), find_scenario(KEPT), tmp_path / "mine", reference=KEPT)
    assert [path.name for path in tmp_path.iterdir()] == ["mine"]


def test_a_program_that_cannot_be_loaded_is_named_with_its_output(tmp_path):
    scenario = find_scenario(KEPT)
    with pytest.raises(ScenarioError, match=r"the process of n1 did not load nowhere.py:Nothing; what it printed is in .*output.txt"):
        run_for_real(Schedule(KEPT, 1), scenario, tmp_path, reference="nowhere.py:Nothing")
    assert "there is no file nowhere.py" in (tmp_path / "n1/output.txt").read_text()


@pytest.mark.real_time
def test_the_command_runs_for_real_and_leaves_a_history_that_can_be_checked(tmp_path):
    folder, page, file = tmp_path / "run", tmp_path / "run.html", tmp_path / "given.json"
    codec.write(file, Schedule(KEPT, 1, TORTURE[:3]))
    ended = killpoint("run", file, "--real", folder, "--html", page)
    assert ended.returncode == 0, ended.stdout + ended.stderr
    assert "on 3 real hosts" in ended.stdout
    assert "injected on n1" in ended.stdout
    assert "Holds: NoCrash, Linearizable(Register)." in ended.stdout
    assert page.read_text().startswith("<!doctype html>")
    assert killpoint("check", folder / "history.jsonl", "--model", "register").returncode == 0
    assert killpoint("run", folder / "schedule.json").returncode == 0
    assert (folder / "schedule.json").read_text() == file.read_text()


def living():
    """Return the host processes that this test process started and that still run."""
    shown = subprocess.run(["ps", "-eo", "ppid,args"], capture_output=True, text=True, check=True).stdout.splitlines()
    return [line for line in shown if line.split()[0] in (str(os.getpid()), "1") and "killpoint.real.process" in line]


def killpoint(*arguments):
    command = [sys.executable, "-m", "killpoint", *map(str, arguments)]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.real_time
def test_a_call_to_a_busy_client_does_not_begin_and_the_record_says_so(tmp_path):
    """A host that stays dead never answers, so the client stays busy."""
    actions = (
        Inject(0.1, Kill(target="n1")),
        Call(0.2, "c1", "write", {"value": 1}),
        Call(0.25, "c1", "read", {"through": "n2"}),
    )
    simulated, real = both(Schedule(KEPT, 1, actions, budget="unlimited"), tmp_path / "run")
    assert simulated.missed == real.missed == {2: "c1 was busy"}


@pytest.mark.real_time
def test_the_trace_records_the_outcome_of_every_fault(tmp_path):
    actions = (Inject(0.1, Kill(target="n1")), Inject(0.2, Kill(target="n1")), Inject(0.3, Loss(target="n2")))
    _, real = both(Schedule(KEPT, 1, actions, budget="unlimited"), tmp_path / "run")
    assert real.trace is not None
    strikes = [event.detail for event in real.trace if event.kind == "strike"]
    assert [detail["effect"] for detail in strikes] == ["struck", "nothing", "nothing"]
    assert strikes[2]["why"] == real.strikes[2].detail != ""


@pytest.mark.real_time
def test_a_power_loss_acts_as_a_kill(tmp_path):
    actions = Call(0.1, "c1", "write", {"value": 1}), Inject(0.5, PowerLoss(target="n1", duration=0.1))
    record = run_for_real(Schedule(KEPT, 0, actions, budget="unlimited"), find_scenario(KEPT), tmp_path / "run", reference=KEPT)
    (strike,) = record.strikes
    assert (strike.effect, strike.hosts, strike.losses) == ("struck", ("n1",), ())
    assert strike.detail.startswith("as a kill")
    assert record.failure is None


@pytest.mark.real_time
def test_a_load_makes_its_calls_with_unique_values(tmp_path):
    actions = (Load(0.1, "c1", "write", {"value": 1}, count=3, gap=0.5), Call(2.0, "c2", "write", {"value": 2}))
    for record in both(Schedule(KEPT, 1, actions), tmp_path / "run"):
        assert [each.argument for each in record.history.operations if each.function == "write"] == [1, 2, 3, 4]


@pytest.mark.real_time
@pytest.mark.smoke
def test_an_unlimited_run_owes_liveness_as_its_simulation_does(tmp_path):
    schedule = Schedule(f"{FILE}:Unanswered", 1, (Inject(0.5, Kill(target="n1")),), budget="unlimited")
    assert [record.failure.name for record in both(schedule, tmp_path)] == ["Progress", "Progress"]


@pytest.mark.real_time
def test_a_wrong_final_state_is_unknown_without_the_time_to_catch_up(tmp_path):
    simulated, real = both(Schedule(f"{FILE}:Unanswered", 1, (), catch_up=True), tmp_path)
    assert (simulated.status, real.status) == (Status.INVALID, Status.UNKNOWN)


@pytest.mark.real_time
@pytest.mark.parametrize("value", ["plain", "sk_live_inVented41Kq77zP"])
def test_a_real_run_warns_of_a_secret_in_its_folder(tmp_path, capsys, value):
    both(Schedule(KEPT, 1, (Call(0.1, "c1", "write", {"value": value}),)), tmp_path / "run")
    assert ("holds a secret" in capsys.readouterr().err) == (value != "plain")


@pytest.mark.real_time
def test_each_receiver_gets_its_own_dicts_and_dataclasses_both_ways(tmp_path):
    schedule = Schedule(f"{FILE}:Baskets", 1, (Call(0.1, "c1", "pack", {"items": ["lamp"]}),))
    for record in both(schedule, tmp_path):
        (operation,) = record.history.operations
        assert operation.argument == ["lamp"]
        assert operation.result["basket"].items == ["lamp", "receipt"]
        assert operation.result["seen"] == {"n1", "c1"}
        assert observed(record, "n1")[0]["basket"].items == ["lamp", "receipt"]

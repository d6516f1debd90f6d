"""The numbers of the director, each with its reason.

A reason explains why a number is high or low.  The exact value is an estimate, so judge a change by `benchmarks/search/work.py`.  Any
change alters the directed schedules of every seed.

| name | meaning |
| --- | --- |
| `..._CHANCE` | a probability |
| `..._CHOICES` | equally likely values, repeated to give them weight |
| `..._UNITS` | a time in failovers, or a range of such times |
"""

from ....sim.noise import LATENCY

# -- the run ----------------------------------------------------------------------------------------

# A phase takes about eight actions, so this many fill a schedule.  Apps and servers get fewer, so that a search still tries several styles.
PHASES = 24
EXPENSIVE_PHASES = 6
# A generous estimate of a phase, so that background faults last for the whole run.
PHASE_UNITS = 2.5
# The faults of the last phase last long enough for one more election.
CLOSING_UNITS = 2
# A restart beside an excluded minority exceeds a quorum-safe budget, so most runs lift it.  Liveness is checked only within it.
UNLIMITED_CHANCE = 0.8
UNLIMITED_WITH_LIVENESS_CHANCE = 0.4
# Without a measured failover, a run guesses one among common timeouts.  `calm` holds a few failovers, so a long one widens the range.
GUESSED_UNIT_SECONDS = 0.1, 0.6
UNITS_IN_CALM = 4
# A call needs several round trips, however fast a failover is.
SHORTEST_UNIT_SECONDS = 15 * LATENCY
# Noise blurs the milestones of the protocol, and multiplies the cost of a message.  A little jitter still varies who wins a race.
QUIET_CHANCE = 0.9
QUIET_LATENCY_CHOICES = 0.0, 0.0, 0.2
# The first election may wait for a start-up delay that no failover has.
FIRST_LEADER_UNITS = 100

# -- styles: each run draws one value for each field of `Style` --------------------------------------

# Every run splits, because only a split leaves an old leader running with clients.  These are its second way to exclude hosts.
EXCLUSION_CHOICES = "split", "split", "crash", "crash", "pause", "hold", "hold", "cut"
# A restart exposes state that is not durable, but wipes stale state in memory.  Some runs therefore have none.
RESTART_CHOICES = 0.0, 0.5, 0.5, 0.9
# Stale reads need clients that stay with the old leader, and duplicates need clients that retry on the other side.
TAKE_CLIENTS_CHOICES = 0.1, 0.6, 0.9
# About half of the stages must finish at least, or nothing is acknowledged that could be lost.
INTERRUPT_CHOICES = 0.1, 0.35, 0.55
# Without a leader there are no elections to interrupt, so more writes crash.
CRASH_CHOICES = 0.0, 0.0, 0.3, 0.8
LEADERLESS_CRASH_CHOICES = 0.0, 0.4, 0.9
# Idle time costs heartbeats.  It pays most under a hold, where every timeout adds messages that will arrive late.
REST_CHOICES = 0.0, 0.2
REST_WITH_HOLDS_CHANCE = 0.6
# A further write tends to repair or hide the damage of the first.
MOST_WRITES_CHOICES = 1, 1, 2, 3
# Few phases of an app fit into a search, so most should be complete failovers with clients on both sides.
EXPENSIVE_TAKE_CLIENTS_CHANCE = 0.9
EXPENSIVE_INTERRUPT_DIVISOR = 3
# The `chains` nemesis interrupts or crashes most stages.  The others show it how long a stage is.
CHAIN_CHANCE = 0.6

# -- hand-overs -------------------------------------------------------------------------------------

# Scales `Style.interrupt` for the start.  A disturbed start tests bootstrapping, but leaves no data to lose.
EARLY_START_FACTOR = 0.5
# A leader that has not served yet leaves its term half begun, which the next one must clean up.  An established leader stays more often,
# so that it also has to bring returning followers up to date.
DEPOSE_NEW_CHANCE = 0.85
DEPOSE_CHANCE = 0.58
# The hosts that return have missed the most, so the next majority should depend on them.  Otherwise one may fall further behind.
ROTATE_CHANCE = 0.9
# Excluding exactly half stalls a majority protocol, but a controller can let one half continue.
EXCLUDE_HALF_CHANCE = 0.25
# Each stall makes a host less likely to be excluded again, since a phase without a controller or a single store tests little.
STALL_PENALTY = 2
# While two exclusions overlap there is no quorum, and elections fail.  Nothing is served either, so that is rare and short.
OVERLAP_CHANCE = 0.1
OVERLAP_UNITS = 0.0, 2.0
# A fault whose end cannot be decided later must outlast an election and a few calls.
EXCLUSION_UNITS = 1.5, 4.0
# A host that keeps its database can still do damage, and one that loses it loses its lease.  Both matter.
CUT_OUTSIDERS_CHANCE = 0.6
# A follower has little to offer its clients, so it takes at most one.
CLIENTS_WITH_FOLLOWER_CHOICES = 0, 0, 1
# A phase with all hosts tests little, unless the system needs them to end a stall, or a dormant client is to meet its old leader.
REUNION_CHANCE = 0.08
NEEDED_REUNION_CHANCE = 0.6
# The rest of the mix, such as clock jumps, gets no other turn.  It matters most on an excluded host, which may still hold a lease.
OTHER_FAULT_CHANCE = 0.4
AIM_OTHER_FAULT_CHANCE = 0.6

# -- restarts ---------------------------------------------------------------------------------------

# Damage to a host shows only if the next majority has no other copy.
SHARE_SUSPECT_CHANCE = 0.7
# A power loss drops unsynced data.  Otherwise the host first acts on that data, and may lose it later.
POWER_LOSS_CHANCE = 0.6
# Only the shared host remembers the last majority's work.
RESTART_SHARED_CHANCE = 0.75
# If all restart, no host's memory can make up for a disk.  That also wipes the stale state which other bugs need.
RESTART_MAJORITY_CHANCE = 0.35
# A second restart tests whether recovery is as durable as other work.  It comes before a round trip can repair the host.
RESTART_COUNT_CHOICES = 1, 1, 2
SECOND_RESTART_SECONDS = 1.5 * LATENCY

# -- interruptions ----------------------------------------------------------------------------------

# The milestones, effects and syncs of about one round of a quorum.  They stand in until a stage has been seen to finish.
GUESSED_STAGE = 5, 6, 3
# A longer stage mostly repeats itself.
LATEST_MILESTONE = 16
# Scales `Style.crash` for elections, where a crash may cost another timeout.
ELECTION_CRASH_FACTOR = 0.5
# Syncs are few among the effects, but most is at stake just before one.
CRASH_AT_SYNC_CHANCE = 0.5
# A hand-over right after a crash keeps peers from repairing the host.  A wait of two milestones lets the host first
# answer from its recovered state.
HAND_OVER_AT_CRASH_CHANCE = 0.5
MILESTONES_AFTER_CRASH_CHOICES = 0, 2
# A leader that has won but replicated nothing is the classic hard case, and a uniform draw would seldom meet it.
INTERRUPT_WINNER_CHANCE = 0.5
MILESTONES_AFTER_WIN_CHOICES = 0, 0, 0, 1, 2

# -- calls during an election -----------------------------------------------------------------------

# A client that sits out a phase still believes in the old leader.  The majority has one caller less meanwhile.
DORMANT_CHANCE = 0.25
# That client's first call is usually a write, whose damage lasts.
WOKEN_WRITE_CHANCE = 0.7
# A write that waits at the majority meets the new leader before it has caught up.  It replaces the stranded writes, so it is rarer.
EARLY_WRITE_CHANCE = 0.3
# A deposed leader accepts writes that it cannot commit, so logs diverge.  An excluded follower mostly refuses them.
STRAND_CHANCE = 0.8
STRAND_WITH_FOLLOWER_CHANCE = 0.2
# One writer leaves the others free to call the majority.  None means all, which makes the stale log the longest.
STRANDED_WRITERS_CHOICES = 1, 1, 2, None, None
# Stranding more writes costs two client timeouts.
SKIP_STRANDING_MORE_CHANCE = 0.5
# A read may itself commit or repair something, so some elections get none, and only their usual time.
SILENT_ELECTION_CHANCE = 0.15
SILENT_ELECTION_UNITS = 1.0, 2.5
# A read at every milestone finds a leader that serves too early, but uses up clients and actions.
PROBE_EACH_MILESTONE_CHANCE = 0.2
# The latest write may be unacknowledged, so it can appear and vanish again.  Only an acknowledged one proves a loss at once.
PROBE_LATEST_WRITE_CHANCE = 0.3
# A few reads in each failover notice service that no milestone announces.  The clock is checked twice as often.
PROBE_INTERVAL_UNITS = 0.4
POLL_UNITS = 0.2
# Enough for a few split votes.  An expected stall gets less, so that the host returns either before or after its peers time out.
PATIENCE_UNITS = 4.0
EXPECTED_STALL_UNITS = 0.2, 2.0
# Without roles, an answer this soon after a hand-over must come from the old leader.
OLD_LEADER_UNITS = 0.5

# -- calls to a majority that serves ----------------------------------------------------------------

# A client may first have to time out on an excluded host.
CALL_UNITS = 2
# A loss must be read before a write hides it.  Some phases skip that, because reads can repair a replica.
READ_RECENT_CHANCE = 0.7
# A write may be lost only a few hand-overs later, but each read costs an action.
RECENT_PHASES = 4
MOST_READS = 4
# Replicas that disagree about a repeated write show that under the next majorities.
CONTESTED_PHASES = 2
# Other clients may get stale answers.  Their reads also lead them to the new leader, so most phases leave them alone.
READ_EVERYWHERE_CHANCE = 0.4
# A stale answer comes at once, so there is no need to wait for a timeout.
READ_EVERYWHERE_UNITS_CHOICES = 0.05, 0.3
# Writing an interrupted key again may reuse its version.  Leaving it tests the recovery of the half-done write.
SKIP_RETRY_CHANCE = 0.5
# Some bugs need a leader that commits nothing of its own.
NO_WRITES_CHANCE = 0.28
# Data that is acknowledged but unsynced is at risk only until the next sync.
HAND_OVER_UNSYNCED_CHANCE = 0.5
# A theft lasts for about three phases.  The next hand-over comes while the system still reacts to its start or end.
THEFT_CHANCE = 0.3
AFTER_THEFT_UNITS = 0.0, 0.5
# From a heartbeat to a few timeouts of the excluded hosts.
REST_UNITS = 0.2, 3.0

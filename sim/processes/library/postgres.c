/* Let noise suspend PostgreSQL: a backend inside a statement, and a standby between the flush and the replay of a commit. */
#include "lockstep.h"

/* An entry of RmgrTable, which has the functions for each kind of record in the log.  It is writable since version 15. */
struct resource_manager { const char *name; void (*redo)(void *record); void *others[6]; };
enum { TRANSACTIONS = 1 };

static void (*start_executor)(void *query, int flags);
static void (*redo_transaction)(void *record);
static const char *is_standby, *is_consistent;

/* The executor starts after the statement has taken its snapshot. */
static void suspend_and_start(void *query, int flags) {
    if (is_scheduled()) pause_for(ask(SUSPEND, 0, 0));
    start_executor(query, flags);
}

/* This is the only scheduling point of a server. */
static void suspend_and_redo(void *record) {
    if (is_scheduled() && *is_standby && *is_consistent) report_point(POINT_REPLAY, "a transaction");
    redo_transaction(record);
}

static void hook_replay(void) {
    struct resource_manager *managers = dlsym(RTLD_DEFAULT, "RmgrTable");
    redo_transaction = dlsym(RTLD_DEFAULT, "xact_redo");
    is_standby = dlsym(RTLD_DEFAULT, "StandbyMode");
    is_consistent = dlsym(RTLD_DEFAULT, "reachedConsistency");
    if (!managers || !is_standby || !is_consistent || managers[TRANSACTIONS].redo != redo_transaction) return;
    managers[TRANSACTIONS].redo = suspend_and_redo;
}

/* This is the hook that extensions use.  They call the one that they replace. */
void hook_postgres(void) {
    void (**hook)(void *, int) = dlsym(RTLD_DEFAULT, "ExecutorStart_hook");
    start_executor = dlsym(RTLD_DEFAULT, "standard_ExecutorStart");
    if (hook && start_executor) *hook = suspend_and_start;
    hook_replay();
}

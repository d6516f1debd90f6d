/* Let noise suspend a backend of PostgreSQL inside a statement.  The executor starts after the statement has taken its snapshot. */
#include "lockstep.h"

static void (*start_executor)(void *query, int flags);

static void suspend_and_start(void *query, int flags) {
    if (is_scheduled()) pause_for(ask(SUSPEND, 0, 0));
    start_executor(query, flags);
}

/* This is the hook that extensions use.  They call the one that they replace. */
void hook_postgres(void) {
    void (**hook)(void *, int) = dlsym(RTLD_DEFAULT, "ExecutorStart_hook");
    start_executor = dlsym(RTLD_DEFAULT, "standard_ExecutorStart");
    if (hook && start_executor) *hook = suspend_and_start;
}

/* Keep the variables that come from Killpoint's caller away from Go programs, and pass them on to their children.
 *
 * Go puts its environment into a map, which draws from the generator that also decides each `select` and the order of each map. */
#include "lockstep.h"

#define MARK "LOCKSTEP_HIDE="

static char *hidden[MAX_HIDDEN];
static int hidden_count;

static int is_inherited(const char *variable) {
    char name[MAX_PAYLOAD];
    snprintf(name, sizeof name, "=%.*s=", (int)strcspn(variable, "="), variable);
    return strstr(shared->inherited, name) != NULL;
}

/* Complete the environment for the executable at `path`.  `variables` has room for MAX_HIDDEN + 2 more entries. */
void add_hidden_variables(char **variables, const char *path) {
    for (int index = 0; index < hidden_count; index++) {
        char **entry = variables;
        while (*entry && strncmp(*entry, hidden[index], strcspn(hidden[index], "=") + 1)) entry++;
        if (*entry) continue;
        entry[0] = hidden[index];
        entry[1] = NULL;
    }
    if (!(shared->flags & TRAPS_CALLS) || !is_go_program(path)) return;
    int count = 0;
    for (; *variables; variables++) count += count < MAX_HIDDEN && is_inherited(*variables);
    *variables++ = MARK;
    if (count % 2 == 0) *variables++ = MARK; /* auxiliary.c can only fill the gap of an even number of variables */
    *variables = NULL;
}

/* Remove the caller's variables if `add_hidden_variables` has asked for that. */
void hide_variables(void) {
    if (!take_variable(MARK)) return;
    take_variable(MARK);
    for (char **entry = environ; *entry && hidden_count < MAX_HIDDEN; entry++) {
        if (is_inherited(*entry)) hidden[hidden_count++] = *entry;
    }
    for (int index = 0; index < hidden_count; index++) take_variable(hidden[index]);
}

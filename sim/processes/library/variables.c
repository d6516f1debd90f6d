/* Keep the variables that come from Killpoint's caller away from Go programs that do not name them, and pass them on to their children.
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

/* Return whether the arguments or the open executable have the name of a variable.  go_variables.py reads the executable. */
static int is_named(const char *variable, int file, char *const *arguments) {
    struct message message = {.kind = NAMES_VARIABLE};
    snprintf(message.payload, sizeof message.payload, "%.*s", (int)strcspn(variable, "="), variable);
    for (; *arguments; arguments++) {
        if (strstr(*arguments, message.payload)) return 1;
    }
    return exchange(&message, strlen(message.payload), &file, 1);
}

/* Complete the environment for the executable at `path`.  `variables` has room for MAX_HIDDEN + 2 more entries.
 * `mark` has MARK_SIZE zeros.  It becomes a variable with a digit for each of the caller's variables, where 1 hides that one. */
void add_hidden_variables(char **variables, const char *path, char *const *arguments, char *mark) {
    for (int index = 0; index < hidden_count; index++) {
        char **entry = variables;
        while (*entry && strncmp(*entry, hidden[index], strcspn(hidden[index], "=") + 1)) entry++;
        if (*entry) continue;
        entry[0] = hidden[index];
        entry[1] = NULL;
    }
    int count = 0, file = shared->flags & TRAPS_CALLS ? open_go_program(path) : -1;
    if (file < 0) return;
    char *digits = stpcpy(mark, MARK);
    for (int place = 0; *variables; variables++) {
        if (place == MAX_HIDDEN || !is_inherited(*variables)) continue;
        int hides = !is_named(*variables, file, arguments);
        digits[place++] = '0' + hides;
        count += hides;
    }
    sys(SYS_close, file);
    *variables++ = mark;
    if (count % 2 == 0) *variables++ = MARK; /* auxiliary.c can only fill the gap of an even number of variables */
    *variables = NULL;
}

/* Remove the caller's variables if `add_hidden_variables` has asked for that. */
void hide_variables(void) {
    const char *digits = take_variable(MARK);
    if (!digits) return;
    take_variable(MARK);
    for (char **entry = environ; *entry && *digits && hidden_count < MAX_HIDDEN; entry++) {
        if (is_inherited(*entry) && *digits++ == '1') hidden[hidden_count++] = *entry;
    }
    for (int index = 0; index < hidden_count; index++) take_variable(hidden[index]);
}

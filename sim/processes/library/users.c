/* The calls with which a process gives up root. */
#include "lockstep.h"

#include <linux/capability.h>

/* shadow.py then gives the host's initial files to the new user, as an installer would have. */
static void announce_user(uid_t user) {
    if (!is_app() || !is_scheduled() || geteuid() != 0 || user == 0 || user == (uid_t)-1) return;
    char text[16];
    snprintf(text, sizeof text, "%u", user);
    note("user", text);
    ask(FLUSH, 0, 0);
}

int setuid(uid_t user) {
    announce_user(user);
    return REAL(setuid)(user);
}

int seteuid(uid_t effective) {
    announce_user(effective);
    return REAL(seteuid)(effective);
}

int setreuid(uid_t real, uid_t effective) {
    announce_user(effective);
    return REAL(setreuid)(real, effective);
}

int setresuid(uid_t real, uid_t effective, uid_t saved) {
    announce_user(effective);
    return REAL(setresuid)(real, effective, saved);
}

/* Answer a trapped call.  It changes only one thread, and the program's own library repeats it in the others. */
long set_thread_user(long call, const long *given) {
    announce_user(call == SYS_setuid ? given[0] : given[1]);
    return sys(call, given[0], given[1], given[2]);
}

/* Call capget or capset.  The kernel does not know logical ids, but takes 0 for the caller. */
static int call_for_caller(long number, cap_user_header_t header, const void *data) {
    struct __user_cap_header_struct own = {.version = header->version};
    if (header->pid && header->pid != getpid() && header->pid != gettid()) {
        note("missing", "the capabilities of another process");
        return fail(ENOSYS);
    }
    int result = sys(number, &own, data);
    header->version = own.version;
    return result;
}

int capget(cap_user_header_t header, cap_user_data_t data) { return call_for_caller(SYS_capget, header, data); }
int capset(cap_user_header_t header, const struct __user_cap_data_struct *data) { return call_for_caller(SYS_capset, header, data); }

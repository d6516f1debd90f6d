/* Report that a process is about to give up root.  shadow.py then gives the host's initial files to the new user, as an installer would have. */
#include "lockstep.h"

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

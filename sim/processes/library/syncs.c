/* Syncs.  durability.py keeps the content to which a power loss returns each file. */
#include "lockstep.h"

#include <sys/mman.h>
#include <sys/uio.h>

#define ALL_FILES 1

/* A fault at the sync may have paused the host, which the answer says. */
static int ask_to_sync(int is_all, int file) {
    if (shared->flags & SKIPS_SYNCS) return 0;
    struct message message = {.kind = SYNC, .first = is_all};
    pause_for(exchange(&message, 0, &file, !is_all));
    return 0;
}

/* A file with the modification time 0 is as its snapshot has it. */
int fsync(int file) {
    struct stat status;
    if (sys(SYS_fstat, file, &status)) return -1;
    if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode)) return fail(EINVAL);
    step_at_file(STEP_FSYNC, file);
    return is_scheduled() && S_ISREG(status.st_mode) && status.st_mtime ? ask_to_sync(0, file) : 0;
}
ALIAS(fdatasync, fsync);

int syncfs(int file UNUSED) {
    step(STEP_FSYNC, "all files");
    return is_scheduled() ? ask_to_sync(ALL_FILES, -1) : 0;
}

void sync(void) { syncfs(-1); }

int msync(void *address, size_t size, int flags) {
    if (flags & MS_SYNC) note("sync", "msync");
    return sys(SYS_msync, address, size, MS_ASYNC);
}

ssize_t pwritev2(int file, const struct iovec *parts, int count, off_t offset, int flags) {
    if (flags & (RWF_SYNC | RWF_DSYNC)) note("sync", "RWF_SYNC or RWF_DSYNC");
    step_at_file(STEP_WRITE, file);
    return sys(SYS_pwritev2, file, parts, count, offset, 0, flags);
}
ALIAS(pwritev64v2, pwritev2);

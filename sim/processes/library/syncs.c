/* Syncs.  None reaches the real disk.  Those of an app go to changes.py, and those of a server to durability.py. */
#include "lockstep.h"

#include <sys/mman.h>

/* `file` is -1 for all files. */
static void sync_for_server(int file) {
    if (!is_scheduled()) return;
    delay_thread(exchange(&(struct message){.kind = SYNC}, 0, &file, file >= 0));
}

/* A server's file with the modification time 0 is as its snapshot has it. */
static int sync_file(int file, enum change change) {
    pthread_testcancel();
    struct stat status;
    if (sys(SYS_fstat, file, &status)) return -1;
    if (!S_ISREG(status.st_mode) && !S_ISDIR(status.st_mode)) return fail(EINVAL);
    reach_file_point(POINT_FSYNC, file);
    if (!is_app() && S_ISREG(status.st_mode) && status.st_mtime) sync_for_server(file);
    return record_path(0, change, file, NULL, 0);
}

int fsync(int file) { return sync_file(file, SYNCED); }
int fdatasync(int file) { return sync_file(file, SYNCED_DATA); }

int syncfs(int file UNUSED) {
    reach_point(POINT_FSYNC, "all files");
    if (has_shadow()) record(SYNCED_ALL, -1, 0, 0);
    else sync_for_server(-1);
    return 0;
}

void sync(void) { syncfs(-1); }

int msync(void *address, size_t size, int flags) {
    pthread_testcancel();
    if (sys(SYS_msync, address, size, MS_ASYNC)) return -1;
    if (!(flags & MS_SYNC)) return 0;
    if (!is_app()) note("sync", "msync");
    if (!has_shadow()) return 0;
    reach_point(POINT_FSYNC, "a mapped file");
    int maps = sys_own(SYS_openat, AT_FDCWD, "/proc/self/maps", O_RDONLY);
    if (maps < 0) return -1;
    record(SYNCED_MAP, maps, (intptr_t)address, size);
    return sys(SYS_close, maps);
}

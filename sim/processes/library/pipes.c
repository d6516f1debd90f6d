/* Find out whether a pipe joins processes.  Runtimes wake their own threads through pipes, and those calls are not scheduling points. */
#include "lockstep.h"

#define REMEMBERED 256

/* The latest result for a descriptor.  `other` is a process that had the pipe as `other_file`, or -1 if none had it at `epoch`. */
static struct finding { uint64_t inode; int epoch, other, other_file; } findings[REMEMBERED];

/* A pipe reaches another process only through a start, or in a message on a Unix socket. */
static int find_epoch(void) { return shared->count + shared->passed_files; }

/* Return whether a descriptor of another process is the pipe.  It may be if the kernel does not tell, as after a change of user. */
static int has_pipe(int process, int file, uint64_t inode) {
    char link[64], target[32] = "", expected[32];
    snprintf(link, sizeof link, "/proc/%d/fd/%d", shared->processes[process].real, file);
    snprintf(expected, sizeof expected, "pipe:[%llu]", (unsigned long long)inode);
    if (sys(SYS_readlinkat, AT_FDCWD, link, target, sizeof target - 1) < 0) return errno != ENOENT && is_alive(process);
    return strcmp(target, expected) == 0;
}

/* Return the descriptor for which `has_pipe` holds, or -1. */
static int find_pipe(int process, uint64_t inode) {
    char path[32];
    snprintf(path, sizeof path, "/proc/%d/fd", shared->processes[process].real);
    int folder = sys_own(SYS_openat, AT_FDCWD, path, O_RDONLY | O_DIRECTORY), found = -1;
    if (folder < 0) return is_alive(process) ? 0 : -1;
    struct dirent64 entries[16];
    for (long size; found < 0 && (size = sys(SYS_getdents64, folder, entries, sizeof entries)) > 0;) {
        for (long place = 0; found < 0 && place < size;) {
            const struct dirent64 *entry = (const struct dirent64 *)((char *)entries + place);
            if (entry->d_name[0] != '.' && has_pipe(process, atoi(entry->d_name), inode)) found = atoi(entry->d_name);
            place += entry->d_reclen;
        }
    }
    sys(SYS_close, folder);
    return found;
}

/* The pipe of the notes has the device of all pipes without a name. */
static int has_name(const struct stat *status) {
    static struct stat notes;
    if (!notes.st_ino) sys(SYS_fstat, NOTES_FD, &notes);
    return status->st_dev != notes.st_dev;
}

/* Return whether another process has an end of a pipe, or could open it by name.
 * Cost: linear in the descriptors of the host after a start or after the other process has closed its end, and otherwise constant. */
int is_shared_pipe(int file, const struct stat *status) {
    if (has_name(status)) return 1;
    struct finding *last = &findings[file % REMEMBERED];
    if (last->inode == status->st_ino && last->epoch == find_epoch()) {
        if (last->other < 0) return 0;
        if (has_pipe(last->other, last->other_file, last->inode)) return 1;
    }
    *last = (struct finding){status->st_ino, find_epoch(), -1, -1};
    for (int process = 0; process < shared->count && last->other < 0; process++) {
        if (process == self || !shared->processes[process].real) continue;
        last->other_file = find_pipe(process, last->inode);
        if (last->other_file >= 0) last->other = process;
    }
    return last->other >= 0;
}

/* Report what an app has done to its own files, and ask for their times.  changes.py is the other side.
 *
 * A function that takes the `result` of a call reports only a success, and returns that result.  All of them preserve errno. */
#include "lockstep.h"

#include <sys/uio.h>

int has_shadow(void) { return is_scheduled() && is_app(); }

/* The time is only a shortcut: most files that a program looks at were installed before the run. */
int may_be_own(const struct stat *status) { return status->st_ctime >= shared->real_start; }

static int is_own_regular(int file, struct stat *status) {
    return sys(SYS_fstat, file, status) == 0 && S_ISREG(status->st_mode) && is_own(file, NULL, CHANGES);
}

/* `file` is -1 if the change has none. */
void record(enum change change, int file, int64_t first, int64_t second) {
    struct message message = {.kind = DISK, .first = change, .second = first, .third = second};
    exchange(&message, 0, &file, file >= 0);
}

/* Send a message about a path, or about `folder` if the path is NULL or empty.  Closing an O_PATH descriptor releases no locks. */
static int exchange_about(struct message *message, size_t size, int folder, const char *path, int flags) {
    int error = errno, file = folder;
    if (path && *path) file = sys_own(SYS_openat, folder, path, O_PATH | (flags & AT_SYMLINK_NOFOLLOW ? O_NOFOLLOW : 0));
    else if (folder == AT_FDCWD) file = sys_own(SYS_openat, folder, ".", O_PATH);
    int is_sent = file >= 0 && is_own(file, NULL, CHANGES);
    if (is_sent) exchange(message, size, &file, 1);
    if (file >= 0 && file != folder) sys(SYS_close, file);
    errno = error;
    return is_sent;
}

int record_path(int result, enum change change, int folder, const char *path, int flags) {
    if (result >= 0 && has_shadow()) exchange_about(&(struct message){.kind = DISK, .first = change}, 0, folder, path, flags);
    return result;
}

/* Return a descriptor of the folder that holds the last name of a path, or -1.  After a rename, the path may no longer lead there. */
int open_parent(int folder, const char *path) {
    if (!has_shadow()) return -1;
    char parent[PATH_MAX];
    copy_parent(path, parent);
    int error = errno, file = sys_own(SYS_openat, folder, parent, O_PATH);
    errno = error;
    return file;
}

/* Close `parent`, which comes from `open_parent`. */
int record_entry(int result, enum change change, int parent, const char *path) {
    if (parent < 0) return result;
    size_t end = strlen(path);
    while (end && path[end - 1] == '/') end--;
    size_t start = end;
    while (start && path[start - 1] != '/') start--;
    if (result >= 0 && end - start <= MAX_PAYLOAD) {
        struct message message = {.kind = DISK, .first = change};
        memcpy(message.payload, path + start, end - start);
        exchange_about(&message, end - start, parent, NULL, 0);
    }
    sys(SYS_close, parent);
    return result;
}

int record_open(int file, int flags) {
    int may_change = flags & (O_WRONLY | O_RDWR | O_CREAT | O_TRUNC) && !(flags & O_PATH);
    if (file >= 0 && may_change && has_shadow() && is_own_regular(file, &(struct stat){0})) record(OPENED, file, flags, 0);
    return file;
}

/* Call this before the file is closed. */
void record_close(int file) {
    if (!has_shadow()) return;
    int error = errno;
    if (sys(SYS_fcntl, file, F_GETFL) & O_ACCMODE && is_own_regular(file, &(struct stat){0})) record(CLOSED, file, 0, 0);
    errno = error;
}

/* An `offset` of -1 means the file's own position.  `options` are those of pwritev2. */
long record_write(long result, int file, off_t offset, int options) {
    struct stat status;
    if (result > 0) check_short_write(file);
    if (result <= 0 || !has_shadow() || !is_own_regular(file, &status)) return result;
    int flags = sys(SYS_fcntl, file, F_GETFL);
    if (flags & O_APPEND || options & RWF_APPEND) offset = status.st_size - result;
    else if (offset < 0) offset = sys(SYS_lseek, file, 0, SEEK_CUR) - result;
    record(WROTE, file, offset, result);
    if ((flags & O_SYNC) == O_SYNC || options & RWF_SYNC) record(SYNCED_PART, file, offset, result);
    else if (flags & O_DSYNC || options & RWF_DSYNC) record(SYNCED_PART_DATA, file, offset, result);
    return result;
}

int record_times(int result, int folder, const char *path, const struct timespec times[2], int flags) {
    if (result < 0 || !has_shadow()) return result;
    const struct timespec now[2] = {{0, UTIME_NOW}, {0, UTIME_NOW}};
    struct message message = {.kind = DISK, .first = SET_TIMES};
    memcpy(message.payload, times ? times : now, sizeof now);
    exchange_about(&message, sizeof now, folder, path, flags);
    return result;
}

/* An absolute link is stored with ROOT_PATH, whose length depends on the real machine. */
static void correct_link_size(int folder, const char *path, struct stat *status) {
    char start[32] = "";
    sys(SYS_readlinkat, folder, path ?: "", start, sizeof start - 1);
    if (starts_with(start, IN_ROOT("/"))) status->st_size -= strlen(ROOT_PATH);
}

/* Replace the real times, and the size of a link, in the status of an app's own file.  Return whether it is such a file. */
int replace_times(int folder, const char *path, struct stat *status, int flags) {
    int is_stream = S_ISCHR(status->st_mode) || S_ISFIFO(status->st_mode) || S_ISSOCK(status->st_mode);
    if (!has_shadow() || !may_be_own(status) || is_stream) return 0;
    struct message message = {.kind = DISK, .first = GET_TIMES};
    if (!exchange_about(&message, 0, folder, path, flags)) return 0;
    struct timespec times[3];
    memcpy(times, message.payload, sizeof times);
    status->st_atim = times[0];
    status->st_mtim = times[1];
    status->st_ctim = times[2];
    if (S_ISLNK(status->st_mode)) correct_link_size(folder, path, status);
    return 1;
}

/* Report each scheduling point: a call through which an app's processes can affect each other or their disk.
 * Before the call is made, scheduling_points.py may delay the thread or inject a fault. */
#include "lockstep.h"

#define NETWORK_MODE (S_ISVTX | 0777) /* marks a simulated socket, whose delays come from the network */

static int has_points(void) { return is_scheduled() && shared->flags & HAS_SCHEDULING_POINTS && !thread.skips_points; }

/* Of a long name, the end is reported. */
void report_point(enum point_kind kind, const char *name) {
    struct message message = {.kind = SCHEDULING_POINT, .first = kind};
    size_t length = strlen(name), size = length < MAX_PAYLOAD ? length : MAX_PAYLOAD;
    memcpy(message.payload, name + length - size, size);
    int64_t answer = exchange(&message, size, NULL, 0);
    if (answer == KILL_SELF) {
        dump_stacks();
        sys(SYS_write, NOTES_FD, "", 1); /* ends the dump like a note */
        sys(SYS_kill, sys(SYS_getpid), SIGKILL);
    }
    delay_thread(answer);
}

void reach_point(enum point_kind kind, const char *name) {
    if (has_points()) report_point(kind, name);
}

void exclude_output_from_points(void) {
    for (size_t index = 0; index < COUNT(shared->outputs); index++) {
        struct stat status;
        if (sys(SYS_fstat, STDOUT_FILENO + index, &status) == 0) shared->outputs[index] = status.st_ino;
    }
}

void exclude_socket_from_points(int socket) {
    if (has_points()) sys(SYS_fchmod, socket, NETWORK_MODE);
}

/* Write the path that the program knows, in at most PATH_MAX bytes.  Return whether the file is in the host's folder. */
static int name_file(int file, char *name) {
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    long size = sys(SYS_readlinkat, AT_FDCWD, link, name, PATH_MAX - 1);
    name[size > 0 ? size : 0] = 0;
    hide_root(name);
    return (long)strlen(name) < size;
}

/* Do the same for a path that does not exist. */
static int name_missing(int folder, const char *path, char *name) {
    copy_parent(path, name);
    const char *last = strcmp(name, ".") == 0 ? path : path + strlen(name);
    int parent = sys_own(SYS_openat, folder, name, O_PATH);
    if (parent < 0) return 0;
    int is_inside = name_file(parent, name);
    sys(SYS_close, parent);
    size_t size = strlen(name);
    snprintf(name + size, PATH_MAX - size, "/%.*s", (int)strcspn(last, "/"), last);
    return is_inside;
}

/* The importer's calls depend on what the zygote has loaded.  The file of a semaphore is a detail of temporary.c. */
static int is_excluded(enum point_kind kind, const char *name) {
    if (strcmp(name, HOME_PATH) == 0) return kind == POINT_STAT || kind == POINT_LIST;
    return strstr(name, "/__pycache__") || starts_with(name, "/dev/shm/sem.");
}

/* The kernel's name for an unlinked file may contain its inode number, which differs between runs. */
static void reach_name_point(enum point_kind kind, const char *name) {
    if (!is_excluded(kind, name)) reach_point(kind, strstr(name, " (deleted)") ? "an unnamed file" : name);
}

/* Return the kind of point that a call amounts to.  One that will change nothing is not worth a fault. */
static enum point_kind refine(enum point_kind kind, int exists) {
    if (kind == POINT_CREATE && exists) return POINT_OPEN;
    if (kind == POINT_MKDIR && exists) return POINT_STAT;
    if (kind == POINT_TRUNCATE && !exists) return POINT_CREATE;
    if (kind == POINT_REMOVE && !exists) return POINT_STAT;
    return kind;
}

/* `path` has been located.  The project is linked into the host's folder, so only the kernel knows where a path leads. */
void reach_path_point(enum point_kind kind, int folder, const char *path) {
    if (!has_points() || !path || !*path) return;
    if (*path == '/' && !starts_with(path, ROOT_PATH)) return;
    char name[PATH_MAX];
    int error = errno, follows = kind != POINT_REMOVE && kind != POINT_RENAME;
    int file = sys_own(SYS_openat, folder, path, O_PATH | (follows ? 0 : O_NOFOLLOW));
    int is_inside = file >= 0 ? name_file(file, name) : name_missing(folder, path, name);
    if (file >= 0) sys(SYS_close, file);
    if (is_inside) reach_name_point(refine(kind, file >= 0), name);
    errno = error;
}

void reach_open_point(int folder, const char *path, int flags) {
    if (flags & O_TRUNC && !(flags & O_EXCL)) reach_path_point(POINT_TRUNCATE, folder, path);
    else reach_path_point(flags & O_CREAT ? POINT_CREATE : POINT_OPEN, folder, path);
}

void reach_file_point(enum point_kind kind, int file) {
    if (!has_points() || is_reserved(file)) return;
    int error = errno;
    char name[PATH_MAX];
    struct stat status = {0};
    sys(SYS_fstat, file, &status);
    switch (status.st_mode & S_IFMT) {
    case S_IFREG:
        if (name_file(file, name)) reach_name_point(kind, name);
        break;
    case S_IFDIR:
        if (name_file(file, name)) reach_name_point(kind == POINT_FSYNC ? POINT_FSYNC_DIRECTORY : kind, name);
        break;
    case S_IFIFO:
        if (status.st_ino == shared->outputs[0] || status.st_ino == shared->outputs[1]) break;
        if (is_shared_pipe(file, &status) && !is_timer(file)) reach_point(kind, "a pipe");
        break;
    case S_IFSOCK:
        if (!(status.st_mode & S_ISVTX)) reach_point(kind, "a Unix socket"); /* netlink has that bit too */
        break;
    }
    errno = error;
}

void reach_fcntl_point(int file, int command, const struct flock *region) {
    if (command != F_SETLK && command != F_SETLKW && command != F_OFD_SETLK && command != F_OFD_SETLKW) return;
    reach_file_point(region && region->l_type == F_UNLCK ? POINT_UNLOCK : POINT_LOCK, file);
}

/* -- calls that are replaced only because they are scheduling points ----------------------------- */

ssize_t pread(int file, void *buffer, size_t size, off_t offset) {
    reach_file_point(POINT_READ, file);
    return sys(SYS_pread64, file, buffer, size, offset);
}
ALIAS(pread64, pread);

/* `exit` and a return from `main` reach the real `_exit` directly, but they run destructors. */
__attribute__((destructor)) static void reach_exit_point(void) { reach_point(POINT_EXIT, ""); }

void _exit(int status) {
    reach_exit_point();
    for (;;) sys(SYS_exit_group, status);
}

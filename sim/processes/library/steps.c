/* Report each step before its call.  A step is a call through which an app's processes can affect each other or their disk.
 * steps.py may then delay the thread or inject a fault. */
#include "lockstep.h"

#define NETWORK_MODE (S_ISVTX | 0777) /* marks a simulated socket, whose delays come from the network */

static int has_steps(void) { return is_scheduled() && shared->flags & HAS_STEPS && !thread.skips_steps; }

/* Of a long name, the end is reported. */
void report_step(enum step kind, const char *name) {
    struct message message = {.kind = STEP, .first = kind};
    size_t length = strlen(name), size = length < MAX_PAYLOAD ? length : MAX_PAYLOAD;
    memcpy(message.payload, name + length - size, size);
    int64_t answer = exchange(&message, size, NULL, 0);
    if (answer == KILL_SELF) {
        dump_stacks();
        sys(SYS_write, NOTES_FD, "", 1); /* ends the dump like a note */
        sys(SYS_kill, sys(SYS_getpid), SIGKILL);
    }
    delay_step(answer);
}

void step(enum step kind, const char *name) {
    if (has_steps()) report_step(kind, name);
}

void exclude_output_from_steps(void) {
    for (size_t index = 0; index < COUNT(shared->outputs); index++) {
        struct stat status;
        if (sys(SYS_fstat, STDOUT_FILENO + index, &status) == 0) shared->outputs[index] = status.st_ino;
    }
}

void exclude_socket_from_steps(int socket) {
    if (has_steps()) sys(SYS_fchmod, socket, NETWORK_MODE);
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
    int parent = sys(SYS_openat, folder, name, O_PATH);
    if (parent < 0) return 0;
    int is_inside = name_file(parent, name);
    sys(SYS_close, parent);
    size_t size = strlen(name);
    snprintf(name + size, PATH_MAX - size, "/%.*s", (int)strcspn(last, "/"), last);
    return is_inside;
}

/* The importer's calls depend on what the zygote has loaded.  The file of a semaphore is a detail of temporary.c. */
static int is_excluded(enum step kind, const char *name) {
    if (strcmp(name, HOME_PATH) == 0) return kind == STEP_STAT || kind == STEP_LIST;
    return strstr(name, "/__pycache__") || starts_with(name, "/dev/shm/sem.");
}

/* The kernel's name for an unlinked file may contain its inode number, which differs between runs. */
static void step_at_name(enum step kind, const char *name) {
    if (!is_excluded(kind, name)) step(kind, strstr(name, " (deleted)") ? "an unnamed file" : name);
}

/* Return the step that a call amounts to.  One that will change nothing is not worth a fault. */
static enum step refine(enum step kind, int exists) {
    if (kind == STEP_CREATE && exists) return STEP_OPEN;
    if (kind == STEP_MKDIR && exists) return STEP_STAT;
    if (kind == STEP_TRUNCATE && !exists) return STEP_CREATE;
    if (kind == STEP_REMOVE && !exists) return STEP_STAT;
    return kind;
}

/* `path` has been located.  The project is linked into the host's folder, so only the kernel knows where a path leads. */
void step_at_path(enum step kind, int folder, const char *path) {
    if (!has_steps() || !path || !*path) return;
    if (*path == '/' && !starts_with(path, ROOT_PATH)) return;
    char name[PATH_MAX];
    int error = errno, follows = kind != STEP_REMOVE && kind != STEP_RENAME;
    int file = sys(SYS_openat, folder, path, O_PATH | (follows ? 0 : O_NOFOLLOW));
    int is_inside = file >= 0 ? name_file(file, name) : name_missing(folder, path, name);
    if (file >= 0) sys(SYS_close, file);
    if (is_inside) step_at_name(refine(kind, file >= 0), name);
    errno = error;
}

void step_at_open(int folder, const char *path, int flags) {
    if (flags & O_TRUNC && !(flags & O_EXCL)) step_at_path(STEP_TRUNCATE, folder, path);
    else step_at_path(flags & O_CREAT ? STEP_CREATE : STEP_OPEN, folder, path);
}

void step_at_file(enum step kind, int file) {
    if (!has_steps() || is_reserved(file)) return;
    int error = errno;
    char name[PATH_MAX];
    struct stat status = {0};
    sys(SYS_fstat, file, &status);
    switch (status.st_mode & S_IFMT) {
    case S_IFREG:
        if (name_file(file, name)) step_at_name(kind, name);
        break;
    case S_IFDIR:
        if (name_file(file, name)) step_at_name(kind == STEP_FSYNC ? STEP_FSYNC_DIRECTORY : kind, name);
        break;
    case S_IFIFO:
        if (status.st_ino != shared->outputs[0] && status.st_ino != shared->outputs[1]) step(kind, "a pipe");
        break;
    case S_IFSOCK:
        if (status.st_mode != (S_IFSOCK | NETWORK_MODE)) step(kind, "a Unix socket");
        break;
    }
    errno = error;
}

void step_at_fcntl(int file, int command, const struct flock *region) {
    if (command != F_SETLK && command != F_SETLKW && command != F_OFD_SETLK && command != F_OFD_SETLKW) return;
    step_at_file(region && region->l_type == F_UNLCK ? STEP_UNLOCK : STEP_LOCK, file);
}

/* -- calls that are replaced only because they are steps ----------------------------------------- */

ssize_t pread(int file, void *buffer, size_t size, off_t offset) {
    step_at_file(STEP_READ, file);
    return sys(SYS_pread64, file, buffer, size, offset);
}
ALIAS(pread64, pread);

/* `exit` and a return from `main` reach the real `_exit` directly, but they run destructors. */
__attribute__((destructor)) static void step_at_exit(void) { step(STEP_EXIT, ""); }

void _exit(int status) {
    step_at_exit();
    for (;;) sys(SYS_exit_group, status);
}

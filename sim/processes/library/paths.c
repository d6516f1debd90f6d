/* Decide which real file a path of the program names, and whether the program may change it.
 *
 * The host's folder mirrors the root of the file system.  A path leads there if the folder has it.  A new name does too, if the folder
 * has its parent and the real machine does not have the name.  So each host has its own /tmp, and can still read a project in the real one. */
#include "lockstep.h"

static int read_status(int folder, const char *path, struct stat *status, int flags) { return sys(SYS_newfstatat, folder, path, status, flags); }

static int exists(const char *path) { return read_status(AT_FDCWD, path, &(struct stat){0}, AT_SYMLINK_NOFOLLOW) == 0; }

static int is_skeleton(const struct stat *status) { return status->st_mode == (S_IFDIR | SKELETON_MODE); }

/* Write the parent of a path, which is "." for a bare name. */
void copy_parent(const char *path, char *parent) {
    size_t size = strnlen(path, PATH_MAX - 1);
    while (size > 1 && path[size - 1] == '/') size--;
    while (size && path[size - 1] != '/') size--;
    memcpy(parent, size ? path : ".", size ? size : 1);
    parent[size ? size : 1] = 0;
}

static int leads_to_host(const char *path, char *parent) {
    struct stat status;
    const char *relative = path + strspn(path, "/");
    if (starts_with(relative, "dev/shm/sem.")) return 1; /* even if the real machine has a semaphore of this name */
    if (read_status(ROOT_FD, relative, &status, AT_SYMLINK_NOFOLLOW) == 0) return !is_skeleton(&status) || !exists(path);
    copy_parent(relative, parent);
    return *relative && read_status(ROOT_FD, parent, &status, 0) == 0 && !is_skeleton(&status) && !exists(path);
}

/* A server must not see the facts of its real process, which INFO would show.  With /proc/cpuinfo, Valkey would use a real clock. */
static const char *locate_in_proc(const char *path, char *buffer) {
    if (!is_app() && !starts_with(path, "/proc/self/cwd")) return "";
    if (starts_with(path, "/proc/sysvipc/")) return "";
    char *rest;
    pid_t pid = strtol(path + strlen("/proc/"), &rest, 10);
    if (!pid) return path;
    if (find_process(pid) < 0) return "";
    snprintf(buffer, PATH_MAX, "/proc/%d%s", shared->processes[find_process(pid)].real, rest);
    return buffer;
}

/* The paths that a zygote has used, as lines of a kind and a path.  guest/killpoint_code_paths.py decides whether they are code. */
static char used_paths[1 << 20];
static size_t used_size;

static void remember_path(const char *kind, const char *path) {
    if (used_size + strlen(kind) + strlen(path) + sizeof " \n" > sizeof used_paths) touches++;
    else used_size += sprintf(used_paths + used_size, "%s %s\n", kind, path);
}

/* Return the lines since the previous call. */
const char *lockstep_take_paths(void) {
    used_paths[used_size] = 0;
    used_size = 0;
    return used_paths;
}

/* Report an absolute path on which the result of a cached command depends. */
void note_read(const char *kind, const char *path) {
    if (is_zygote()) remember_path(kind, path);
    if (!(shared->flags & NOTES_READS)) return;
    char absolute[2 * PATH_MAX] = "";
    if (*path != '/' && sys(SYS_getcwd, absolute, PATH_MAX) > 0) strcat(absolute, "/");
    hide_root(absolute);
    note(kind, strncat(absolute, path, PATH_MAX - 2));
}

/* Return the path in the host's folder to which an absolute path leads, or NULL. */
static const char *redirect(const char *path, char *buffer) {
    if (strlen(path) + strlen(ROOT_PATH) >= PATH_MAX || !leads_to_host(path, buffer)) return NULL;
    return strcat(strcpy(buffer, ROOT_PATH), path);
}

/* A relative path can lead from a real folder down into the host's.  `mkdir -p` enters /var, and then `tmp`. */
static const char *redirect_relative(int folder, const char *path, char *buffer) {
    char absolute[PATH_MAX];
    if (!is_app() || !path[strspn(path, "./")] || strstr(path, "..")) return NULL;
    if (folder != AT_FDCWD) read_real_path(folder, absolute);
    else if (sys(SYS_getcwd, absolute, sizeof absolute) < 0) return NULL;
    if (*absolute != '/' || is_below_root(absolute) || strlen(absolute) + strlen(path) + sizeof "/" > sizeof absolute) return NULL;
    if (absolute[1]) strcat(absolute, "/");
    strcat(absolute, path);
    if (starts_with(absolute, "/proc/") && strcmp(absolute + strlen("/proc/"), path) == 0 && atoi(path)) return locate_in_proc(absolute, buffer);
    return redirect(absolute, buffer);
}

/* Return the path for the kernel.  It may be in `buffer`, which has PATH_MAX bytes. */
const char *locate_at(int folder, const char *path, char *buffer) {
    if (!path || !*path) return path;
    note_read("path", path);
    if (!*shared->root) return path; /* there is no folder yet */
    if (*carried_path && strcmp(path, OWN_EXECUTABLE) == 0) path = carried_path;
    if (shows_real_interfaces(path)) return "";
    if (is_cgroup_path(path)) return locate_in_cgroups(path);
    if (starts_with(path, "/proc/")) return locate_in_proc(path, buffer);
    int error = errno;
    const char *redirected = *path == '/' ? redirect(path, buffer) : redirect_relative(folder, path, buffer);
    errno = error;
    return redirected ?: path;
}

const char *locate(const char *path, char *buffer) { return locate_at(AT_FDCWD, path, buffer); }

int is_below_root(const char *real) {
    size_t size = strlen(shared->root);
    return size && strncmp(real, shared->root, size) == 0 && real[size] == '/';
}

/* Turn a real path into the one that the program knows. */
void hide_root(char *path) {
    if (is_below_root(path)) memmove(path, path + strlen(shared->root), strlen(path) - strlen(shared->root) + 1);
}

/* Write the kernel's name for an open file, or "".  `real` has PATH_MAX bytes. */
void read_real_path(int file, char *real) {
    char link[32];
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    long size = sys(SYS_readlinkat, AT_FDCWD, link, real, PATH_MAX - 1);
    real[size < 0 ? 0 : size] = 0;
}

static int is_own_file(int file) {
    char real[PATH_MAX];
    read_real_path(file, real);
    return *real != '/' || is_below_root(real) || starts_with(real, "/memfd:") || strcmp(real, "/dev/null") == 0;
}

/* Return 0 if a call would change something outside the host's folder.  A call that fails by itself changes nothing.
 * A path of NULL names `folder`. */
int is_own(int folder, const char *path, enum access access) {
    if (!path) return is_own_file(folder);
    int error = errno, file = sys_own(SYS_openat, folder, path, O_PATH | (access & FOLLOWS ? 0 : O_NOFOLLOW));
    int is_affected = access & (file >= 0 ? CHANGES : CREATES);
    if (file < 0 && is_affected) {
        char parent[PATH_MAX];
        copy_parent(path, parent);
        file = sys_own(SYS_openat, folder, parent, O_PATH);
    }
    int result = file < 0 || !is_affected || is_own_file(file);
    if (file >= 0) sys(SYS_close, file);
    errno = error;
    return result;
}

/* Return -1 and report the path if an app may not make the call.  Landlock alone guards a server, which opens many files. */
int refuse_write(int folder, const char *path, enum access access) {
    if (!is_app()) return 0;
    if (is_own(folder, path, access)) return 0;
    touches++;
    note("write", !path ? "an open file" : path + (starts_with(path, ROOT_PATH) ? strlen(ROOT_PATH) : 0));
    return fail(EACCES);
}

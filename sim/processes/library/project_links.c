/* Notice a program that sees a folder of the project as the link that it is in a host.  `find` and `os.walk` do not enter such a link.
 * Resolving a path looks at the link too, but then reads it, so notes.py subtracts those looks. */
#include "lockstep.h"

static int is_in_home(int folder, const char *path) {
    char name[PATH_MAX];
    struct stat parent, home;
    copy_parent(path, name);
    if (sys(SYS_newfstatat, folder, name, &parent, 0) || sys(SYS_newfstatat, AT_FDCWD, IN_ROOT(HOME_PATH), &home, 0)) return 0;
    return parent.st_dev == home.st_dev && parent.st_ino == home.st_ino;
}

/* Write a note if a link leads from the working directory to a real folder.  `path` has been located. */
void note_project_link(const char *kind, int folder, const char *path) {
    if (!is_scheduled() || !is_app()) return;
    int error = errno;
    struct stat target;
    int is_folder = sys(SYS_newfstatat, folder, path, &target, 0) == 0 && S_ISDIR(target.st_mode);
    if (is_folder && is_in_home(folder, path) && !is_own(folder, path, CHANGES | FOLLOWS)) note(kind, "");
    errno = error;
}

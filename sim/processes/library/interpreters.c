/* Let each Python that an app executes load guest/sitecustomize.py, without which its exceptions would not be judged. */
#include "lockstep.h"

/* The zygote has the guest's folder first on its path. */
void remember_guest(void) {
    const char *path = getenv("PYTHONPATH") ?: "";
    snprintf(shared->guest, sizeof shared->guest, "%.*s", (int)strcspn(path, ":"), path);
}

/* Return 1 if Python's options include -E, -I or -S. */
static int ignores_guest(char **arguments) {
    for (char **option = arguments + 1; *option && **option == '-'; option++) {
        const char *letter = strpbrk(*option + 1, "-EIScmWX");
        if (!letter || *letter == '-') continue;
        if (strchr("EIS", *letter)) return 1;
        if (strchr("cm", *letter)) return 0;
        if (!letter[1] && option[1]) option++; /* the value of -W or -X */
    }
    return 0;
}

/* Start scripts often replace PYTHONPATH.  Call this after an exec. */
void restore_guest(char **arguments) {
    if (!is_app() || !*arguments || !dlsym(RTLD_DEFAULT, "Py_Initialize")) return;
    if (starts_with(basename(*arguments), "python") && ignores_guest(arguments)) note("unwatched", "");
    const char *path = getenv("PYTHONPATH") ?: "";
    if (strstr(path, shared->guest)) return;
    char joined[strlen(shared->guest) + strlen(path) + 2];
    sprintf(joined, "%s%s%s", shared->guest, *path ? ":" : "", path);
    setenv("PYTHONPATH", joined, 1);
}

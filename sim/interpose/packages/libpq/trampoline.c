/* C functions that call Python functions, for the import tables of libpq and its drivers.
 *
 * A ctypes callback is not enough.  psycopg2 calls libpq while a Python exception is pending, as when a connection fails, and a callback
 * would destroy that exception.  A callback also cannot catch an exception that arrives before its first line, such as the watchdog's.
 *
 * The file declares the few functions of Python's stable ABI that it uses, so it compiles without Python's headers. */

#include <errno.h>
#include <stddef.h>

typedef struct PyObject PyObject;

int PyGILState_Ensure(void);
void PyGILState_Release(int state);
void PyErr_Clear(void);
void PyErr_Fetch(PyObject **type, PyObject **value, PyObject **traceback);
void PyErr_NormalizeException(PyObject **type, PyObject **value, PyObject **traceback);
void PyErr_Restore(PyObject *type, PyObject *value, PyObject *traceback);
int PyArg_ParseTuple(PyObject *tuple, const char *format, ...);
PyObject *PyObject_CallFunction(PyObject *function, const char *format, ...);
void Py_IncRef(PyObject *object);
void Py_DecRef(PyObject *object);

/* Every hooked function takes at most eight integers or pointers, as PQexecParams does.  The others' extra arguments are arbitrary. */
#define PARAMETERS long a, long b, long c, long d, long e, long f, long g, long h
#define ARGUMENTS a, b, c, d, e, f, g, h

typedef long (*Function)(PARAMETERS);

struct Hook {
    PyObject *serve;    /* returns (result, errno), or () to call `real` */
    PyObject *on_error; /* gets an exception that `serve` has raised */
    Function real;
    long failure;
};

enum { MAX_HOOKS = 256 };

static struct Hook hooks[MAX_HOOKS];
static int hook_count;

static void report_exception(const struct Hook *hook)
{
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);
    PyErr_NormalizeException(&type, &value, &traceback);
    Py_DecRef(PyObject_CallFunction(hook->on_error, "(O)", value));
    PyErr_Clear();
    Py_DecRef(type);
    Py_DecRef(value);
    Py_DecRef(traceback);
}

static long call_hook(const struct Hook *hook, PARAMETERS)
{
    const int errno_before = errno;
    const int gil = PyGILState_Ensure();
    PyObject *type, *value, *traceback;
    PyErr_Fetch(&type, &value, &traceback);

    long result = hook->failure;
    int error = -1; /* stays so if the answer is empty */
    PyObject *answer = PyObject_CallFunction(hook->serve, "llllllll", ARGUMENTS);
    if (answer == NULL || !PyArg_ParseTuple(answer, "|li", &result, &error)) {
        report_exception(hook);
        error = EIO;
    }
    Py_DecRef(answer);

    PyErr_Restore(type, value, traceback);
    PyGILState_Release(gil);
    errno = error > 0 ? error : errno_before;
    return error < 0 ? hook->real(ARGUMENTS) : result;
}

/* A slot holds only an address, so each hook needs a function of its own. */
#define FOR_16(X, n) \
    X(n##0) X(n##1) X(n##2) X(n##3) X(n##4) X(n##5) X(n##6) X(n##7) X(n##8) X(n##9) X(n##a) X(n##b) X(n##c) X(n##d) X(n##e) X(n##f)
#define FOR_256(X) \
    FOR_16(X, 0x0) FOR_16(X, 0x1) FOR_16(X, 0x2) FOR_16(X, 0x3) FOR_16(X, 0x4) FOR_16(X, 0x5) FOR_16(X, 0x6) FOR_16(X, 0x7) \
    FOR_16(X, 0x8) FOR_16(X, 0x9) FOR_16(X, 0xa) FOR_16(X, 0xb) FOR_16(X, 0xc) FOR_16(X, 0xd) FOR_16(X, 0xe) FOR_16(X, 0xf)
#define DEFINE_ENTRY(n) \
    static long entry_##n(PARAMETERS) { return call_hook(&hooks[n], ARGUMENTS); }
#define NAME_ENTRY(n) entry_##n,

FOR_256(DEFINE_ENTRY)

static const Function entries[MAX_HOOKS] = {FOR_256(NAME_ENTRY)};

/* Return a new function, or NULL if there are too many.  It is never freed, because a library may have copied its address. */
Function killpoint_add_hook(PyObject *serve, PyObject *on_error, Function real, long failure)
{
    if (hook_count == MAX_HOOKS) {
        return NULL;
    }
    Py_IncRef(serve);
    Py_IncRef(on_error);
    hooks[hook_count] = (struct Hook){serve, on_error, real, failure};
    return entries[hook_count++];
}

/* Resolve the names of the world's hosts.  The real resolver only ever sees numbers. */
#include "lockstep.h"

#include <arpa/inet.h>
#include <netdb.h>

/* Write a host's address as text of at most INET6_ADDRSTRLEN bytes.  Return 0 if no host has the name. */
int resolve(const char *name, int family, char *text) {
    struct message message = {.kind = RESOLVE, .first = family};
    size_t size = strlen(name);
    touches++;
    if (!is_scheduled() || size > MAX_PAYLOAD) return 0;
    memcpy(message.payload, name, size);
    if (exchange(&message, size, NULL, 0) < 0) return 0;
    snprintf(text, INET6_ADDRSTRLEN, "%.*s", (int)message.second, message.payload);
    return 1;
}

int getaddrinfo(const char *name, const char *service, const struct addrinfo *given, struct addrinfo **result) {
    struct addrinfo hints = given ? *given : (struct addrinfo){0};
    char address[INET6_ADDRSTRLEN];
    if (name && !(hints.ai_flags & AI_NUMERICHOST) && resolve(name, hints.ai_family, address)) name = address;
    hints.ai_flags = (hints.ai_flags | AI_NUMERICHOST) & ~AI_ADDRCONFIG;
    return REAL(getaddrinfo)(name, service, &hints, result);
}

int getnameinfo(const struct sockaddr *address, socklen_t size, char *name, socklen_t room, char *service, socklen_t space, int flags) {
    return REAL(getnameinfo)(address, size, name, room, service, space, flags | NI_NUMERICHOST);
}

static int report_unknown(struct hostent **result, int *error) {
    *result = NULL;
    *error = h_errno = HOST_NOT_FOUND;
    return 0;
}

/* The real function answers for a number without a lookup. */
int gethostbyname_r(const char *name, struct hostent *entry, char *buffer, size_t size, struct hostent **result, int *error) {
    char address[INET6_ADDRSTRLEN];
    if (resolve(name, AF_INET, address)) name = address;
    if (inet_pton(AF_INET, name, &(struct in_addr){0}) != 1) return report_unknown(result, error);
    return REAL(gethostbyname_r)(name, entry, buffer, size, result, error);
}

struct hostent *gethostbyname(const char *name) {
    static struct hostent entry;
    static char buffer[1024];
    struct hostent *result = NULL;
    gethostbyname_r(name, &entry, buffer, sizeof buffer, &result, &h_errno);
    return result;
}

int gethostbyaddr_r(const void *address UNUSED, socklen_t size UNUSED, int family UNUSED, struct hostent *entry UNUSED,
                    char *buffer UNUSED, size_t room UNUSED, struct hostent **result, int *error) {
    return report_unknown(result, error);
}

struct hostent *gethostbyaddr(const void *address UNUSED, socklen_t size UNUSED, int family UNUSED) {
    h_errno = HOST_NOT_FOUND;
    return NULL;
}

/* The real function would write to the machine's log. */
void vsyslog(int priority UNUSED, const char *format, va_list arguments) {
    vfprintf(stderr, format, arguments);
    fputc('\n', stderr);
}

void syslog(int priority, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vsyslog(priority, format, arguments);
    va_end(arguments);
}

void __syslog_chk(int priority, int flag UNUSED, const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vsyslog(priority, format, arguments);
    va_end(arguments);
}

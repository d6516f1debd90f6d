/* A host's network interfaces, `lo` and `eth0`.  The kernel would describe the machine's, and libuuid would put their address into UUIDs. */
#include "lockstep.h"

#include <arpa/inet.h>
#include <net/if.h>
#include <net/if_arp.h>
#include <linux/sockios.h>

#define LAST_REQUEST (SIOCDEVPRIVATE + 15)
#define LOCALLY_ADMINISTERED 2 /* the first byte of a MAC address that no vendor has */

/* The index of an interface is its position plus 1. */
static const struct interface { char name[IFNAMSIZ]; short flags; int mtu; } interfaces[] = {
    {"lo", IFF_UP | IFF_RUNNING | IFF_LOOPBACK, 65536},
    {"eth0", IFF_UP | IFF_RUNNING, 1500},
};

static in_addr_t find_address(const struct interface *interface) {
    char text[INET6_ADDRSTRLEN];
    if (interface->flags & IFF_LOOPBACK) return htonl(INADDR_LOOPBACK);
    return resolve(shared->name, AF_INET, text) ? inet_addr(text) : INADDR_ANY;
}

static void write_address(struct ifreq *entry, in_addr_t address) {
    struct sockaddr_in full = {.sin_family = AF_INET, .sin_addr.s_addr = address};
    memcpy(&entry->ifr_addr, &full, sizeof full);
}

/* As in Docker, the MAC address ends with the IP address. */
static struct sockaddr find_hardware_address(const struct interface *interface) {
    if (interface->flags & IFF_LOOPBACK) return (struct sockaddr){.sa_family = ARPHRD_LOOPBACK};
    struct sockaddr hardware = {.sa_family = ARPHRD_ETHER, .sa_data = {LOCALLY_ADMINISTERED}};
    in_addr_t address = find_address(interface);
    memcpy(hardware.sa_data + IFHWADDRLEN - sizeof address, &address, sizeof address);
    return hardware;
}

/* A list without a buffer gets only the size. */
static int list_interfaces(struct ifconf *list) {
    int size = 0;
    for (size_t index = 0; index < COUNT(interfaces); index++) {
        struct ifreq entry = {0};
        if (list->ifc_buf && size + (int)sizeof entry > list->ifc_len) break;
        memcpy(entry.ifr_name, interfaces[index].name, IFNAMSIZ);
        write_address(&entry, find_address(&interfaces[index]));
        if (list->ifc_buf) memcpy(list->ifc_buf + size, &entry, sizeof entry);
        size += sizeof entry;
    }
    list->ifc_len = size;
    return 0;
}

static int describe_interface(const struct interface *interface, unsigned request, struct ifreq *entry) {
    switch (request) {
    case SIOCGIFNAME: memcpy(entry->ifr_name, interface->name, IFNAMSIZ); return 0;
    case SIOCGIFINDEX: entry->ifr_ifindex = interface - interfaces + 1; return 0;
    case SIOCGIFFLAGS: entry->ifr_flags = interface->flags; return 0;
    case SIOCGIFMTU: entry->ifr_mtu = interface->mtu; return 0;
    case SIOCGIFHWADDR: entry->ifr_hwaddr = find_hardware_address(interface); return 0;
    case SIOCGIFADDR: write_address(entry, find_address(interface)); return 0;
    case SIOCGIFNETMASK: write_address(entry, htonl(IN_CLASSA_NET)); return 0;
    case SIOCGIFBRDADDR: write_address(entry, INADDR_ANY); return 0;
    }
    note("missing", "changing a network interface or reading its details");
    return fail(EOPNOTSUPP);
}

int is_interface_request(unsigned request) { return request >= SIOCGIFNAME && request <= LAST_REQUEST && request != SIOCOUTQNSD; }

static int query_interface(unsigned request, struct ifreq *entry) {
    for (int index = 0; index < (int)COUNT(interfaces); index++) {
        int is_meant = request == SIOCGIFNAME ? entry->ifr_ifindex == index + 1 : strcmp(entry->ifr_name, interfaces[index].name) == 0;
        if (is_meant) return describe_interface(&interfaces[index], request, entry);
    }
    return fail(ENODEV);
}

/* The argument is copied, because Python passes unaligned buffers. */
int answer_interface_request(unsigned request, void *argument) {
    if (!argument) return fail(EFAULT);
    union { struct ifconf list; struct ifreq entry; } copy;
    size_t size = request == SIOCGIFCONF ? sizeof copy.list : sizeof copy.entry;
    memcpy(&copy, argument, size);
    if (request == SIOCGIFCONF ? list_interfaces(&copy.list) : query_interface(request, &copy.entry)) return -1;
    memcpy(argument, &copy, size);
    return 0;
}

/* Return whether a file would show the addresses of the machine's interfaces. */
int shows_real_interfaces(const char *path) {
    if (starts_with(path, "/sys/class/net/")) return strcmp(basename(path), "address") == 0;
    return strcmp(path, "/proc/net/if_inet6") == 0;
}

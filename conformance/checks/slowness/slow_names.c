// For LD_PRELOAD: resolves *.kalda.test to 127.0.0.1. That takes 2.5 s while the file $SLOW_NAMES exists.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fnmatch.h>
#include <netdb.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints, struct addrinfo **result) {
    typeof(getaddrinfo) *real = dlsym(RTLD_NEXT, "getaddrinfo");
    if (!name || fnmatch("*.kalda.test", name, 0) != 0) return real(name, service, hints, result);
    const char *flag = getenv("SLOW_NAMES");
    struct timespec left = {2, 500000000};
    if (flag && access(flag, F_OK) == 0) {
        while (nanosleep(&left, &left) != 0) {}
    }
    return real("127.0.0.1", service, hints, result);
}

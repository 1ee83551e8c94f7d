/* SPDX-License-Identifier: MIT */
/* For LD_PRELOAD: every name resolves to the address in the file $NAMES_FILE, which may be a FIFO.
 */
#include <dlfcn.h>
#include <netdb.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

typedef int lookup_fn(const char *, const char *, const struct addrinfo *, struct addrinfo **);

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int getaddrinfo(const char *name, const char *port, const struct addrinfo *hints,
                struct addrinfo **out)
{
    const char *path = getenv("NAMES_FILE");
    FILE *file = path ? fopen(path, "r") : NULL;
    void *symbol = dlsym(RTLD_NEXT, "getaddrinfo");
    char address[64];
    lookup_fn *real;

    (void)name;
    if (!file)
        return EAI_AGAIN;
    const char *line = fgets(address, sizeof address, file);

    fclose(file);
    memcpy((void *)&real, (const void *)&symbol, sizeof real);
    return line ? real(address, port, hints, out) : EAI_AGAIN;
}

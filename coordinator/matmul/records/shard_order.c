/* SPDX-License-Identifier: MIT */
#include <coordinator/matmul/records/shard_order.h>

#include <ctype.h>
#include <stdlib.h>
#include <string.h>

#define DIGITS "0123456789"

/* Numbers count by their value, whatever their leading zeros.  strverscmp puts 010 before 09. */
static int by_natural_order(const void *left, const void *right)
{
    const struct shard *first = left, *second = right;
    const char *a = first->path, *b = second->path;

    while (*a || *b) {
        size_t len = 1;

        if (strspn(a, DIGITS) > 0 && strspn(b, DIGITS) > 0) {
            a += strspn(a, "0");
            b += strspn(b, "0");
            len = strspn(a, DIGITS);
            if (len != strspn(b, DIGITS))
                return len < strspn(b, DIGITS) ? -1 : 1;
        }
        const int order = memcmp(a, b, len);
        if (order != 0)
            return order;
        a += len;
        b += len;
    }
    return strcmp(first->path, second->path);
}

static int by_bytes(const void *left, const void *right)
{
    const struct shard *first = left, *second = right;

    return strcmp(first->path, second->path);
}

static bool differ_only_in_hex_digits(const char *a, const char *b)
{
    for (; *a && *b; a++, b++) {
        if (*a != *b && !(isxdigit((unsigned char)*a) && isxdigit((unsigned char)*b)))
            return false;
    }
    return *a == *b;
}

/* Natural order would put 0a before 01.  For decimal numbers of one width, both orders agree. */
void shard_order_sort(struct shard *shards, size_t count)
{
    bool has_one_width = true;

    for (size_t i = 1; has_one_width && i < count; i++)
        has_one_width = differ_only_in_hex_digits(shards->path, shards[i].path);
    if (count > 1)
        qsort(shards, count, sizeof *shards, has_one_width ? by_bytes : by_natural_order);
}

void shard_order_sort_former(struct shard *shards, size_t count)
{
    qsort(shards, count, sizeof *shards, by_natural_order);
}

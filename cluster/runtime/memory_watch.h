/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_RUNTIME_MEMORY_WATCH_H
#define CLUSTER_RUNTIME_MEMORY_WATCH_H

/* Linux stalls a cgroup at its memory.high without a word, and a budget cannot foresee all causes:
 * other processes share the limit, and it may be lowered.  If there is such a limit now, this
 * starts a thread that calls `warn` at most once, with one line. */
void memory_watch_start(void (*warn)(const char *text));

#endif

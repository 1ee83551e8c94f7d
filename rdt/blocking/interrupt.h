/* SPDX-License-Identifier: MIT */
#ifndef RDT_BLOCKING_INTERRUPT_H
#define RDT_BLOCKING_INTERRUPT_H

/* The waiting side of struct rdt_interrupt.  All calls concern that of the calling thread. */

#include "waiter.h"

bool interrupt_is_attached(void);
bool interrupt_is_raised(void);

/* As waiter_sleep.  Returns RDT_EINTR if the interrupt is raised before or during the sleep. */
int interrupt_sleep(struct waiter *w, uint64_t until_ns);

#endif

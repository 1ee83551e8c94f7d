/* SPDX-License-Identifier: MIT */
#ifndef COMPUTE_CARDS_H
#define COMPUTE_CARDS_H

/* What a value of --device means on this machine.  python/gradwire/_cards.py mirrors these
 * declarations.  Both return 0, or -1 with the reason in `report`. */

#include <python/native/predict.h>

/* Puts the usual spelling of `text` into `report`.  NULL gives the default. */
COMPUTE_EXPORT int gradwire_compute_device_parse(const char *text, char report[COMPUTE_REPORT_MAX]);

/* How many devices that choice can use, which is at least one.  It starts the driver.  Only for
 * gpu:N does it find out that a card is too old. */
COMPUTE_EXPORT int gradwire_compute_device_count(const char *text, uint32_t *count,
                                                 char report[COMPUTE_REPORT_MAX]);

#endif

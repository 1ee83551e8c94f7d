/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_DEVICE_REPORT_H
#define TRAIN_DEVICE_REPORT_H

/* What a replica tells its node about the device. */

#include <stdbool.h>
#include <stdint.h>

enum { DEVICE_NAME_MAX = 96, DEVICE_NOTICE_MAX = 300 };

/* Measured at opening, on invented samples.  Zeros if it does not train. */
struct device_costs {
    uint64_t fixed_ns, leaf_ns; /* of a share's gradient, with the copies to and from the device */
    uint64_t step_ns;           /* of a whole step among many, without peers */
    uint64_t series_ns;         /* to store and fetch the state around those many */
};

struct device_report {
    char name[DEVICE_NAME_MAX];    /* such as "gpu:0 (NVIDIA H200)"; "": no device is in use */
    uint64_t memory_len, used_len; /* the device's; what this replica took when it opened */
    uint64_t busy_ns;              /* in all work since then */
    struct device_costs costs;
    bool is_opening; /* in the background; the first work after that takes it into use */
};

/* One line for the user, when a device is taken into use or given up. */
struct device_notice {
    bool is_warning;
    char text[DEVICE_NOTICE_MAX];
};

#endif

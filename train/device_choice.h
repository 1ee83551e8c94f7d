/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_DEVICE_CHOICE_H
#define TRAIN_DEVICE_CHOICE_H

/* The value of --device, and the device that it selects on this machine. */

#include <nn/nn.h>

enum device_kind { DEVICE_CPU, DEVICE_AUTO, DEVICE_GPU, DEVICE_OPENCL };

/* A zeroed one is the CPU. */
struct device_choice {
    enum device_kind kind;
    bool has_idx; /* it is gpu:N */
    uint32_t idx;
};

/* What a user gets who chooses nothing, as text for the help. */
#define DEVICE_DEFAULT "cpu"

enum { DEVICE_CHOICE_TEXT_MAX = 16, DEVICE_CARDS_MAX = 256 };

/* NULL gives DEVICE_DEFAULT.  NN_EINVAL, with a message that does not name the option. */
int device_choice_parse(struct device_choice *out, const char *text, struct nn_error *error);

/* The text that parses to `choice`.  Returns `out`. */
const char *device_choice_text(struct device_choice choice, char out[DEVICE_CHOICE_TEXT_MAX]);

/* Whether it is gpu, gpu:N or opencl.  Such a device is used even where it is slower, and the work
 * is refused without it. */
bool device_choice_is_named(struct device_choice choice);

/* Whether the machine has the device, without opening it.  It starts the driver, which can take a
 * second.  The CPU is always there.  NN_EMISSING. */
int device_choice_check(struct device_choice choice, struct nn_error *error);

/* An open device.  A zeroed one is closed. */
struct chosen_device {
    struct nn_device *device;           /* of nn/internal/device.h */
    char label[DEVICE_CHOICE_TEXT_MAX]; /* gpu:N or opencl */
    int claim_fd; /* shows other processes that the card is in use; -1: none */
};

/* For any choice but the CPU.  `auto` and `gpu` take the card that the fewest Gradwire processes of
 * this machine use, among those that open.  It fails as nn_device_acquire does; under `auto`,
 * NN_EMISSING is not worth a message. */
int chosen_device_open(struct chosen_device *out, struct device_choice choice,
                       struct nn_error *error);
void chosen_device_close(struct chosen_device *chosen);

#endif

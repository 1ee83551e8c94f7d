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

/* Ends the refusal of a named device, on the command line and in Python. */
#define DEVICE_REMEDY "; to go on without it, choose the device \"cpu\" or \"auto\""

enum { DEVICE_CHOICE_TEXT_MAX = 16, DEVICE_OPENING_TEXT_MAX = 128, DEVICE_CARDS_MAX = 256 };

/* NULL gives DEVICE_DEFAULT.  NN_EINVAL, with a message that does not name the option. */
int device_choice_parse(struct device_choice *out, const char *text, struct nn_error *error);

/* The text that parses to `choice`.  Returns `out`. */
const char *device_choice_text(struct device_choice choice, char out[DEVICE_CHOICE_TEXT_MAX]);

/* The line that says what a user waits for while a named device opens.  Returns `out`. */
const char *device_choice_opening_text(struct device_choice choice,
                                       char out[DEVICE_OPENING_TEXT_MAX]);

/* Whether it is gpu, gpu:N or opencl.  Such a device is used even where it is slower, and the work
 * is refused without it. */
bool device_choice_is_named(struct device_choice choice);

/* Whether the machine has the device, without opening it.  It starts the driver, which can take a
 * second.  The CPU is always there.  It fails as nn_device_count does. */
int device_choice_check(struct device_choice choice, struct nn_error *error);

/* An open device.  A zeroed one is closed. */
struct chosen_device {
    struct nn_device *device;           /* of nn/internal/device.h */
    char label[DEVICE_CHOICE_TEXT_MAX]; /* gpu:N or opencl */
    int claim_fd; /* shows other processes that the card is in use; -1: none */
    struct device_choice choice;
    uint32_t card;
    bool has_failed[DEVICE_CARDS_MAX];
};

/* For any choice but the CPU.  `auto` and `gpu` take the card that the fewest Gradwire processes of
 * this machine use, among those that open.  It fails as nn_device_acquire does; under `auto`,
 * NN_EMISSING is not worth a message.  NN_EINVAL: this node is to use the CPU, because there is one
 * for each card, and the others have all cards that work. */
int chosen_device_open(struct chosen_device *out, struct device_choice choice,
                       struct nn_error *error);

/* Closes a device on which the model has failed with `err`, and opens a different card of the
 * choice.  If none is left, it returns `err` or NN_EINVAL as above. */
int chosen_device_replace(struct chosen_device *chosen, int err);
void chosen_device_close(struct chosen_device *chosen);

#endif

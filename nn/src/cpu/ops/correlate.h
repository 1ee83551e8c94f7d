/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_CORRELATE_H
#define NN_SRC_CORRELATE_H

/*
 * Slides a kernel over an image: the output of a convolution, and the gradient by its input.
 *
 * DESIGN: a row of the image with all its samples is one run of floats, and what one weight
 * multiplies for a whole row of the output is another such run, shifted.  So the whole is a matrix
 * product whose terms are found by a table of offsets.  If the samples of one pixel fill a register
 * tile, pixels at the border get shorter tables that leave out the padding.  Otherwise the image is
 * copied with margins of zeros.
 */
#include "split.h"

/* For a loop whose items are the rows of all channels: those of a part that are in one channel. */
static inline struct range rows_of_channel(struct part part, size_t channel, size_t height)
{
    const size_t top = channel * height;

    return (struct range){size_max(part.first, top) - top, size_min(part.end - top, height)};
}

/* The layout of an image (channels, height, width, count) as a kernel reads it.  Pairs are
 * (height, width). */
struct image {
    const float *data;
    size_t channels, size[2], count;
    size_t before[2], after[2]; /* margins, in pixels */
    size_t phases;              /* columns x, x + phases, x + 2 phases ... lie side by side */

    size_t plane, row, phase, column; /* strides */
    size_t floats;                    /* of the copy; 0: the image is read in place */
};

/* Fills in the strides.  If the reader skips the padding, margins may be dropped. */
struct image image_layout(struct image image, bool skips_padding);

/* The same image, to be read where it is by unfold_correlate. */
struct image image_in_place(struct image image);

/* The input of a conv node. */
struct image image_of_input(const struct node *node, size_t count, bool skips_padding);

/* Sets image->data to `from`, or to a copy in `memory`. */
void image_load(struct image *image, const struct op_pass *pass, const float *from, float *memory);

/* The offset in a row of column x, counted from the start of the margin. */
size_t image_column(const struct image *image, size_t x);

/* Tap k of output i reads pixel i stride + k - pad. */
struct axis {
    size_t outputs, taps, stride;
    ptrdiff_t pad;
};

struct correlation {
    struct image image;
    struct axis axis[2];
    size_t in, out;       /* channels of a group */
    const float *weights; /* (groups, out, terms) */
    bool rows_first;      /* terms are (tap row, in, tap column), not (in, tap row, tap column) */
    const float *bias;    /* or NULL */
    bool skips_padding;
    bool rounds; /* its operands, as in rounded.h */
};

/* Some of the outputs, and where they go. */
struct patch {
    struct range channels, rows;
    float *y; /* of the first channel and row; rows are contiguous */
    size_t y_channel;
    ptrdiff_t y_level; /* not 0: add to y - y_level instead, and clobber y */
    float *workspace;
};

bool correlation_skips_padding(const struct node *node, size_t count);

size_t correlation_workspace(size_t terms); /* floats */

void correlate(const struct correlation *c, const struct patch *patch);

/* Shares the outputs among threads.  fn gets channels, rows in multiples of `band`, and a
 * workspace. */
void correlation_split(const struct correlation *c, const struct op_pass *pass, size_t band,
                       void (*fn)(const void *arg, struct patch patch), const void *arg);

#endif

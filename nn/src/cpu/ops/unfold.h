/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_UNFOLD_H
#define NN_SRC_UNFOLD_H

/*
 * A correlation with many channels, from an image that has no margins.
 *
 * DESIGN: what some terms multiply for ROWS_PANEL outputs is copied into a panel, with zeros for
 * the padding.  The panel stays in the first-level cache while all output channels use it, so the
 * copy costs little, and no padded image goes through memory.  The zeros are multiplied like those
 * of a margin, so the bits are the same.
 */
#include "correlate.h"

/* Do the output and the gradient by the input of this conv node gain from unfolding? */
bool unfold_applies(const struct node *node, size_t count);

/* As correlate. */
void unfold_correlate(const struct correlation *c, const struct patch *patch);

#endif

/* SPDX-License-Identifier: MIT */
#ifndef NN_ROBUST_H
#define NN_ROBUST_H

/*
 * The robust encoding of a table, whose formulas are in docs/reference/input-formats.md.
 *
 * DESIGN: a network extrapolates without bound, and learns steps and bumps slowly.  So a number is
 * limited to the neighbourhood of its training range and has its tails compressed, and may also get
 * a piecewise linear encoding (Gorishniy et al., "On Embeddings for Numerical Features in Tabular
 * Deep Learning", section 3.2).  Statistics are fitted to the fields of data/layout.h, and the
 * inputs are stored packed, so the expanded table never exists.
 */

#include "../data/load.h"

/* After reading: removes sentinels and takes logarithms, fitting their units if the schema is being
 * fitted.  The dataset then has its final kind and number of inputs, but still holds fields. */
int nn_robust_prepare(const struct load *load, struct nn_dataset *data);

/* A site takes its logarithms only here, since their units come from all sites. */
int nn_robust_take_logs(const struct load *load, struct nn_dataset *data);

/* Replaces the fields with packed inputs. */
int nn_robust_encode(const struct load *load, struct nn_dataset *data);

/* For a load that is read by rows, the latter leaves that to this function.  It writes
 * (count, inputs) values. */
void nn_robust_encode_rows(const struct nn_dataset *data, uint64_t first, size_t count, float *out);

#endif

/* SPDX-License-Identifier: MIT */
#include <blocks/search/device_rows.h>

#include <blocks/matrix_device.h>

#include <math.h>
#include <string.h>

enum { SAMPLED_ROWS = 9, SCALE_EXPONENTS_MAX = 4 };

static const double margin_growth_max = 1.5; /* of most sampled rows, in an adopted frame */

struct frame {
    uint64_t name;
    double scales[2];
    double centre[]; /* (k) */
};

/* Each tile has a ratio of its own, so the bias and the margin lack the part for the rounding. */
struct rounded_row {
    double square; /* of its scored_row */
    float bias, margin;
    struct screen_rounding rounding;
};

/* NULL: the device has no room, or has failed. */
static struct device_panel *take(const struct device_rows *rows,
                                 const struct device_panel_name *name, size_t len, bool *is_new)
{
    struct matrix_device *device = rows->task->device;
    struct device_panel *panel = NULL;
    struct nn_error error;
    const int err =
        device_panels_take(matrix_device_panels(device), name, len, &panel, is_new, &error);

    if (err < 0 && err != NN_ENOMEM)
        matrix_device_fail(device, err, error.text);
    return panel;
}

/* ---------- the frame ---------- */

/* The rows of a search among one set are A in some tiles, and B in others. */
static bool has_one_set(const struct block *block)
{
    return block->symmetric || block->mirrored;
}

static void adopt(struct search_filter *filter, const struct frame *frame)
{
    filter->sides[BLOCK_A].scale = frame->scales[BLOCK_A];
    filter->sides[BLOCK_B].scale = frame->scales[BLOCK_B];
    memcpy(filter->centre, frame->centre, filter->block->k * sizeof *filter->centre);
}

static bool suits(const struct search_filter *filter, struct frame *frame)
{
    const struct filter_side *a = &filter->sides[BLOCK_A];
    const struct filter_band sample = {0, SAMPLED_ROWS};
    const double factor = frame->scales[BLOCK_A] / a->scale;
    struct search_filter adopted = *filter;
    float own_margins[SAMPLED_ROWS];
    size_t suited_count = 0;

    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
        if (fabs(log2(frame->scales[side] / filter->sides[side].scale)) > SCALE_EXPONENTS_MAX)
            return false;
    filter_convert(filter, BLOCK_A, sample, filter->band_vectors);
    memcpy(own_margins, a->margins, sizeof own_margins);
    adopted.centre = frame->centre;
    adopted.sides[BLOCK_A].scale = frame->scales[BLOCK_A];
    filter_convert(&adopted, BLOCK_A, sample, filter->band_vectors);
    for (size_t i = 0; i < SAMPLED_ROWS; i++)
        suited_count +=
            (double)a->margins[i] <= margin_growth_max * factor * factor * (double)own_margins[i];
    return suited_count > SAMPLED_ROWS / 2;
}

/* Only the dot product has two scales, and it has no centre. */
static void record(struct frame *frame, const struct search_filter *filter)
{
    frame->name = device_panels_new_owner();
    frame->scales[BLOCK_A] = filter->sides[has_one_set(filter->block) ? BLOCK_B : BLOCK_A].scale;
    frame->scales[BLOCK_B] = filter->sides[BLOCK_B].scale;
    memcpy(frame->centre, filter->centre, filter->block->k * sizeof *filter->centre);
}

/* The frame is the notes of an empty panel, whose name has all that decides a row's vector. */
static void try_frame(struct device_rows *rows, struct search_filter *filter)
{
    const struct block *block = filter->block;
    struct device_panels *panels = matrix_device_panels(rows->task->device);
    const struct device_panel_name name = {
        .owner = DEVICE_PANELS_FRAME_OWNER,
        .panel = {block->search.metric, has_one_set(block), block->k, 0}};
    bool is_new = false;
    struct device_panel *panel = take(rows, &name, 0, &is_new);

    if (!panel)
        return;
    struct frame *frame = device_panel_notes(panel, sizeof *frame + block->k * sizeof(double));
    if (frame && is_new)
        record(frame, filter);
    if (is_new)
        device_panels_end_filling(panels, panel, frame != NULL);
    if (frame && (is_new || suits(filter, frame))) {
        adopt(filter, frame);
        rows->frame = frame->name;
    }
    device_panels_return(panels, panel);
}

/* A check needs the bytes in RAM, and sparse rows have supports and an order of their own. */
void device_rows_share_frame(struct device_rows *rows, struct search_filter *filter)
{
    const struct search_panel *panels = rows->task->panels;
    const bool may_recur = panels[BLOCK_A].owner != 0 || panels[BLOCK_B].owner != 0;

    if (!may_recur || filter->block->search.is_checked || filter->sides[BLOCK_A].supports)
        return;
    try_frame(rows, filter);
    if (rows->frame != 0)
        return;
    device_panels_forget(matrix_device_panels(rows->task->device), DEVICE_PANELS_FRAME_OWNER);
    try_frame(rows, filter);
}

/* ---------- rows ---------- */

static void set_terms(const struct search_filter *filter, enum block_side side, size_t position,
                      const struct rounded_row *row, const struct nn_screen *screen)
{
    const struct filter_side *own = &filter->sides[side];
    const float added = (float)screen_margin(row->rounding, filter->method.ratio);
    const float bias = row->bias + added, margin = row->margin + added;

    own->biases[position] = bias;
    own->margins[position] = margin;
    screen->terms[side][position] = (struct nn_screen_terms){
        .step = row->rounding.scale, .bias = bias, .low_bias = bias - 2 * margin};
}

/* `notes` may be NULL. */
static void round_side(const struct search_filter *filter, enum block_side side,
                       const struct nn_screen *screen, struct rounded_row *notes)
{
    const struct filter_side *own = &filter->sides[side];
    const size_t width = filter->block->k;

    for (size_t position = 0; position < own->count; position++) {
        uint8_t *bytes = (uint8_t *)screen->rows[side] + position * screen->row_len;

        filter_convert(filter, side, (struct filter_band){position, 1}, filter->band_vectors);
        const struct rounded_row row = {
            own->rows[position].square, own->biases[position], own->margins[position],
            filter_method_round(filter->method, filter->band_vectors, bytes)};

        memset(bytes + width, 0, screen->row_len - width);
        set_terms(filter, side, position, &row, screen);
        if (notes)
            notes[position] = row;
    }
}

static void restore_side(const struct search_filter *filter, enum block_side side,
                         const struct nn_screen *screen, const struct rounded_row *notes)
{
    const struct filter_side *own = &filter->sides[side];
    const size_t row_len = filter->block->k * block_item(filter->block);

    for (size_t position = 0; position < own->count; position++) {
        own->rows[position] = (struct scored_row){.values = (const uint8_t *)own->operand +
                                                            own->indices[position] * row_len,
                                                  .square = notes[position].square};
        set_terms(filter, side, position, &notes[position], screen);
    }
}

/* Without clusters, the positions of a side depend only on its number of rows. */
int device_rows_provide(struct device_rows *rows, const struct search_filter *filter,
                        enum block_side side, struct nn_screen *screen)
{
    const struct filter_side *own = &filter->sides[side];
    const struct search_panel source = rows->task->panels[side];
    /* Frames have even names.  A matrix may be both sides of a search, with two scales. */
    const struct device_panel_name name = {.owner = source.owner,
                                           .f64 = filter->block->f64,
                                           .panel = {source.part, own->count, filter->block->k, 0},
                                           .version = rows->frame +
                                                      (has_one_set(filter->block) ? 0 : side)};
    const bool may_keep = rows->frame != 0 && source.owner != 0 && own->loose_count == own->count;
    const size_t len = own->count * screen->row_len;
    bool is_new = false;
    struct device_panel *panel = may_keep ? take(rows, &name, len, &is_new) : NULL;
    struct rounded_row *notes =
        panel ? device_panel_notes(panel, own->count * sizeof *notes) : NULL;

    rows->panels[side] = panel;
    screen->kept_rows[side] = panel ? device_panel_memory(panel) : NULL;
    if (panel && !is_new) {
        restore_side(filter, side, screen, notes);
        return 0;
    }
    round_side(filter, side, screen, notes);
    if (!panel)
        return 0;
    int err = nn_lane_upload(screen->lane, screen->kept_rows[side], screen->rows[side], len);
    if (err == 0)
        err = nn_lane_finish(screen->lane);
    device_panels_end_filling(matrix_device_panels(rows->task->device), panel, err == 0 && notes);
    return err;
}

void device_rows_return(struct device_rows *rows)
{
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        device_panels_return(matrix_device_panels(rows->task->device), rows->panels[side]);
        rows->panels[side] = NULL;
    }
}

/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/search/search_io.h>

#include <blocks/search/search_check.h>
#include <coordinator/dispatch/search/bound_seeds.h>
#include <coordinator/dispatch/search/corpus_io.h>
#include <coordinator/dispatch/search/seed_io.h>

#include <stdlib.h>

struct local_search {
    struct tile_io *io;
    struct tile tile;
    struct block_data data;
    const char *error;
    float *bounds; /* owned, once it is loaded */
    bool has_usual_rows;
};

/* The columns of a mirrored tile come after its rows, so the matches stay in order. */
static bool pass_on(void *context, struct match_list *list)
{
    struct local_search *search = context;
    const struct tile *tile = &search->tile;

    for (struct match *match = list->all; match < list->all + list->count; match++) {
        const bool is_of_b = match->row >= tile->block.m;

        match->row += (uint32_t)(is_of_b ? tile->first_column - tile->block.m : tile->first);
        match->column += (uint32_t)(is_of_b ? tile->first : tile->first_column);
    }
    search->error = tile_io_add_matches(search->io, list->all, list->count);
    return !search->error;
}

static void read_bounds(const struct local_search *search, struct row_range rows, float *out)
{
    const struct operation *operation = search->io->operation;

    operation->matches.bounds(operation->matches.context, rows.first, rows.count, out);
    if (bound_seeds_cover(operation->seeds, &search->tile))
        bound_seeds_raise(operation->seeds, rows, out);
}

static void load_bounds(struct local_search *search)
{
    const struct tile *tile = &search->tile;
    const size_t count = matches_bounds_count(&tile->block), rows = tile->block.m;

    search->bounds = malloc((count + 1) * sizeof(float));
    if (!search->bounds) {
        search->error = operation_no_memory;
        return;
    }
    if (count > 0)
        read_bounds(search, (struct row_range){tile->first, rows}, search->bounds);
    if (count > rows)
        read_bounds(search, (struct row_range){tile->first_column, tile->block.n},
                    search->bounds + rows);
}

static void load_panels(struct local_search *search)
{
    if (!search->error)
        search->error = tile_io_load(search->io, &search->tile, &search->data);
}

/* Returns whether all matches were found in the rounded corpus, and passed on. */
static bool search_corpus(struct local_search *search)
{
    struct search_task task = {.bounds = search->bounds};
    const bool is_complete = !search->error && corpus_io_search(search->io, &search->tile, &task) &&
                             pass_on(search, task.list);

    free(task.list);
    return is_complete;
}

/* Returns whether all matches were passed on, which they are not if the check fails. */
static bool compute(struct local_search *search, bool is_checked)
{
    const uint64_t *owners = search->io->operation->device_owners;
    struct search_task task = {.bounds = search->bounds,
                               .flush = pass_on,
                               .context = search,
                               .panels = {{owners[BLOCK_A], search->tile.first},
                                          {owners[BLOCK_B], search->tile.first_column}}};
    struct block_data data = search->data;

    if (search->error)
        return false;
    data.c = &task;
    search->tile.block.search.is_checked = is_checked;
    if (!tile_compute(search->io->context, &search->tile, &data))
        search->error = operation_no_memory;
    search->has_usual_rows = task.has_usual_rows;
    const bool is_complete =
        !search->error && task.list->status == MATCHES_COMPLETE && pass_on(search, task.list);
    free(task.list);
    return is_complete;
}

static const char *report_merged(const struct local_search *search, uint64_t idx)
{
    if (bound_seeds_cover(search->io->operation->seeds, &search->tile))
        return seed_io_on_merged(search->io, idx);
    return tile_io_report_stored(search->io, idx);
}

const char *search_io_compute(struct tile_io *io, uint64_t idx)
{
    struct local_search search = {.io = io, .tile = operation_tile(io->operation, idx)};

    load_bounds(&search);
    bool is_complete = search_corpus(&search);
    if (!is_complete) {
        load_panels(&search);
        is_complete = compute(&search, false);
    }
    if (!search.has_usual_rows)
        io->operation->may_have_unusual_rows = true;
    free(search.bounds);
    return is_complete ? report_merged(&search, idx) : search.error;
}

static enum search_verdict check(const struct local_search *search, const struct match_list *list,
                                 uint64_t seed)
{
    const struct tile *tile = &search->tile;
    const uint64_t tile_id[] = {seed, tile->first, tile->first_column};
    const struct search_claim claim = {.block = &tile->block,
                                       .operands = {tile_row(tile, &search->data, BLOCK_A, 0),
                                                    tile_row(tile, &search->data, BLOCK_B, 0)},
                                       .bounds = search->bounds,
                                       .list = list,
                                       .seed = nn_hash64(tile_id, sizeof tile_id)};

    return search_check(&search->io->context->search, &claim);
}

const char *search_io_store(struct tile_io *io, uint64_t idx, struct match_list *list,
                            uint64_t seed, bool *wrong)
{
    struct local_search search = {.io = io, .tile = operation_tile(io->operation, idx)};

    *wrong = !matches_ok(list, &search.tile.block);
    /* Too many matches would take about as long on the link as the tile takes here. */
    if (*wrong || list->status == MATCHES_TOO_MANY)
        return search_io_compute(io, idx);
    if (list->status == MATCHES_COMPLETE && !search.tile.block.search.is_checked)
        return pass_on(&search, list) ? report_merged(&search, idx) : search.error;
    load_bounds(&search);
    load_panels(&search);
    if (list->status == MATCHES_FAILED_CHECK) {
        /* If the test fails here too, the data has caused a false alarm. */
        *wrong = compute(&search, true);
        if (!*wrong)
            compute(&search, false);
    } else if (!search.error) {
        const enum search_verdict verdict = check(&search, list, seed);

        *wrong = verdict == SEARCH_WRONG;
        if (verdict == SEARCH_RIGHT)
            pass_on(&search, list);
        else
            compute(&search, false);
    }
    free(search.bounds);
    return search.error ? search.error : report_merged(&search, idx);
}

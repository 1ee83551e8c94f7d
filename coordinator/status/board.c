/* SPDX-License-Identifier: MIT */
#include <coordinator/status/board.h>

#include <pthread.h>
#include <stdlib.h>

struct status_board {
    pthread_mutex_t mutex;
    struct status_model *model;
    pthread_mutex_t copy_mutex; /* viewers take turns, so that together they use one core at most */
    struct status_model *copy;
};

struct status_board *status_board_new(const char *name)
{
    struct status_board *board = malloc(sizeof *board);

    if (!board)
        return NULL;
    pthread_mutex_init(&board->mutex, NULL);
    pthread_mutex_init(&board->copy_mutex, NULL);
    board->model = status_model_new(name);
    board->copy = malloc(sizeof *board->copy);
    if (board->model && board->copy)
        return board;
    status_board_free(board);
    return NULL;
}

void status_board_free(struct status_board *board)
{
    if (!board)
        return;
    pthread_mutex_destroy(&board->mutex);
    pthread_mutex_destroy(&board->copy_mutex);
    free(board->model);
    free(board->copy);
    free(board);
}

struct status_model *status_board_lock(struct status_board *board)
{
    pthread_mutex_lock(&board->mutex);
    return board->model;
}

void status_board_unlock(struct status_board *board)
{
    pthread_mutex_unlock(&board->mutex);
}

struct json_t *status_board_json(struct status_board *board, unsigned parts)
{
    pthread_mutex_lock(&board->copy_mutex);
    const struct status_model *model = status_board_lock(board);
    memcpy(board->copy, model,
           offsetof(struct status_model, nodes) + model->nodes_count * sizeof *model->nodes);
    status_board_unlock(board);
    struct json_t *document = status_document(board->copy, parts);
    pthread_mutex_unlock(&board->copy_mutex);
    return document;
}

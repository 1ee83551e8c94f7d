/* SPDX-License-Identifier: MIT */
#include "rdt/core/flow/credit.h"
#include "suite.h"

static void spend(struct credit *credit, uint64_t cost)
{
    credit->begun += cost;
    ck_assert_uint_le(credit->begun, credit->limit);
}

START_TEST(credit__first_takes_half_of_the_bank)
{
    struct credit_bank bank = {.left = 1000};
    struct credit a;
    struct credit b;

    credit_init(&a, &bank, 100);
    credit_init(&b, &bank, 100);
    ck_assert_uint_eq(a.limit, 100 + 500);
    ck_assert_uint_eq(b.limit, 100 + 250);
    ck_assert_uint_eq(bank.left, 250);
    credit_fini(&a, &bank);
    credit_fini(&b, &bank);
    ck_assert_uint_eq(bank.left, 1000);
}
END_TEST

START_TEST(credit__limit_rises_by_what_is_returned)
{
    struct credit_bank bank = {.left = 0};
    struct credit a;

    credit_init(&a, &bank, 100);
    spend(&a, 60);
    ck_assert_uint_eq(a.limit, 100);
    credit_return(&a, &bank, 60);
    ck_assert_uint_eq(a.limit, 160);
    spend(&a, 100);
}
END_TEST

/* Random use by several: what is promised never exceeds what there is, and limits never fall. */
START_TEST(credit__promises_are_covered)
{
    enum {
        COUNT = 5,
        BASE = 1000,
        BANK = 50000,
    };
    struct credit_bank bank = {.left = BANK};
    struct credit credits[COUNT];
    uint64_t limits[COUNT];

    srand((unsigned)suite_seed(0));
    for (int i = 0; i < COUNT; i++) {
        credit_init(&credits[i], &bank, BASE);
        limits[i] = credits[i].limit;
    }
    for (unsigned step = 0; step < 3000; step++) {
        struct credit *c = &credits[rand() % COUNT];
        uint64_t room = c->limit - c->begun;
        uint64_t out = c->begun - c->returned;
        uint64_t promised = 0;

        if (rand() % 2 == 0 && room > 0)
            spend(c, 1 + (uint64_t)rand() % room);
        else if (out > 0)
            credit_return(c, &bank, 1 + (uint64_t)rand() % out);
        for (int i = 0; i < COUNT; i++) {
            ck_assert_uint_ge(credits[i].limit, limits[i]);
            limits[i] = credits[i].limit;
            promised += credits[i].limit - credits[i].returned;
        }
        ck_assert_uint_le(promised, COUNT * BASE + BANK);
    }
}
END_TEST

/* The peer sends all that it may, and the reader takes at most `read_max` in a round trip. */
static void stream(struct credit *credit, struct credit_bank *bank, uint64_t read_max)
{
    enum { RTT_NS = 50000000 };

    for (uint64_t round = 1; round < 20; round++) {
        const uint64_t unread = credit->limit - credit->returned;

        spend(credit, credit->limit - credit->begun);
        credit_return(credit, bank, unread < read_max ? unread : read_max);
        credit_measure(credit, RTT_NS, round * RTT_NS);
    }
}

static uint64_t window_after_stream(uint64_t read_max)
{
    enum { ORDINARY = 2 << 20, RESERVE = 4 * CREDIT_DEMAND_MAX };
    struct credit_bank bank = {.left = ORDINARY + RESERVE, .reserve = RESERVE};
    struct credit credit;

    credit_init(&credit, &bank, 0);
    stream(&credit, &bank, read_max);
    return credit_window(&credit);
}

START_TEST(credit__the_reserve_goes_only_to_a_fast_reader)
{
    ck_assert_uint_eq(window_after_stream(100000), 1 << 20);
    ck_assert_uint_eq(window_after_stream(1000000), 1000000 * (uint64_t)CREDIT_DEMAND_RTTS);
    ck_assert_uint_eq(window_after_stream(UINT64_MAX), CREDIT_DEMAND_MAX);
}
END_TEST

/* A reader that releases nothing until it has a whole batch never shows any demand. */
START_TEST(credit__loans_from_the_reserve_leave_others_their_first_window)
{
    enum { ORDINARY = 12 << 20, RESERVE = 2 * CREDIT_DEMAND_MAX, EARLY = 20 << 20 };
    struct credit_bank bank = {.left = ORDINARY + RESERVE, .reserve = RESERVE};
    struct credit fast, second, third;

    credit_init(&fast, &bank, 0);
    stream(&fast, &bank, UINT64_MAX);
    ck_assert_uint_eq(credit_window(&fast), CREDIT_DEMAND_MAX);
    credit_init(&second, &bank, 0);
    ck_assert_uint_eq(credit_window(&second), ORDINARY / 4);
    ck_assert(credit_borrow_early(&second, &bank, EARLY));
    credit_init(&third, &bank, 0);
    ck_assert_uint_eq(credit_window(&third), ORDINARY / 8);

    credit_repay_early(&second, &bank, EARLY);
    credit_fini(&fast, &bank);
    credit_fini(&second, &bank);
    credit_fini(&third, &bank);
    credit_init(&fast, &bank, 0);
    ck_assert_uint_eq(credit_window(&fast), ORDINARY / 2);
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        credit__first_takes_half_of_the_bank,
        credit__limit_rises_by_what_is_returned,
        credit__promises_are_covered,
        credit__the_reserve_goes_only_to_a_fast_reader,
        credit__loans_from_the_reserve_leave_others_their_first_window,
    };

    return SUITE_MAIN(argc, argv, "credit", tests);
}

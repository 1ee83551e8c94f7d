/* SPDX-License-Identifier: MIT */
#include "nn/src/readers/text/date.h"
#include "suite.h"

#include <stdio.h>

enum { MARCH_15 = 18701, MARCH_1 = MARCH_15 - 14, HALF_PAST_TWO = 14 * 3600 + 30 * 60 };

START_TEST(date__reads_common_spellings)
{
    static const struct {
        const char *text;
        int32_t day, second;
    } cases[] = {{"2021-03-15", MARCH_15, 0},
                 {"2021/3/15", MARCH_15, 0},
                 {"20210315", MARCH_15, 0},
                 {"20210315.0", MARCH_15, 0},
                 {"15/03/2021", MARCH_15, 0},
                 {"15.3.2021", MARCH_15, 0},
                 {"15-03-21", MARCH_15, 0},
                 {"15-Mar-21", MARCH_15, 0},
                 {"15MAR2021", MARCH_15, 0},
                 {"March 15, 2021", MARCH_15, 0},
                 {"Monday, 15th of March 2021", MARCH_15, 0},
                 {"2021-03", MARCH_1, 0},
                 {"03/2021", MARCH_1, 0},
                 {"Mar 2021", MARCH_1, 0},
                 {"2021-03-15T14:30:00.250Z", MARCH_15, HALF_PAST_TWO},
                 {"2021-03-15 14:30:05-05:00", MARCH_15, HALF_PAST_TWO + 5},
                 {"15/3/2021 2:30 PM", MARCH_15, HALF_PAST_TWO},
                 {"15/3/2021 12:00 am", MARCH_15, 0},
                 {"Mon, 15 Mar 2021 14:30:00 GMT", MARCH_15, HALF_PAST_TWO},
                 {"Mon Mar 15 14:30:00 CET 2021", MARCH_15, HALF_PAST_TWO},
                 {"15/Mar/2021:14:30:00 +0100", MARCH_15, HALF_PAST_TWO},
                 {"20210315143000", MARCH_15, HALF_PAST_TWO},
                 {"1615818600", MARCH_15, HALF_PAST_TWO},
                 {"1615818600999", MARCH_15, HALF_PAST_TWO},
                 {"31/12/69", -1, 0},
                 {"14:30", 0, HALF_PAST_TWO},
                 {"2pm", 0, 14 * 3600}};

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        struct date date;

        ck_assert_msg(nn_date_parse(nn_cell_of(cases[i].text), true, &date), "%s", cases[i].text);
        ck_assert_msg(date.day == cases[i].day && date.second == cases[i].second, "%s is %d, %d",
                      cases[i].text, date.day, date.second);
        ck_assert(date.has_day == (cases[i].day != 0));
    }
}
END_TEST

START_TEST(date__refuses_other_text)
{
    static const char *const texts[] = {"",
                                        "2021",
                                        "12.5",
                                        "1.2.10",
                                        "2021-02-29",
                                        "2021-13-01",
                                        "0000-00-00",
                                        "9999-12-31",
                                        "03/15/2021",
                                        "25:00",
                                        "10:5",
                                        "13:00 pm",
                                        "May",
                                        "Monday",
                                        "1-2",
                                        "10.0.0.1",
                                        "1/2-2021",
                                        "555-123-4567",
                                        "2021-03-15 and more",
                                        "A1"};
    struct date date;

    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
        ck_assert_msg(!nn_date_parse(nn_cell_of(texts[i]), true, &date), "%s", texts[i]);
}
END_TEST

START_TEST(date__every_day_follows_the_one_before)
{
    struct date first, date;
    char text[48];
    bool agrees = true;

    ck_assert(nn_date_parse(nn_cell_of("1500-01-01"), false, &first));
    ck_assert_int_eq(nn_date_calendar(MARCH_15).weekday, 0);
    for (int32_t day = first.day; agrees && nn_date_calendar(day).year <= DATE_YEAR_MAX; day++) {
        const struct calendar calendar = nn_date_calendar(day);

        snprintf(text, sizeof text, "%d/%d/%d", calendar.month, calendar.day, calendar.year);
        agrees = nn_date_parse(nn_cell_of(text), false, &date) && date.day == day;
    }
    ck_assert_msg(agrees, "%s", text);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {date__reads_common_spellings, date__refuses_other_text,
                                  date__every_day_follows_the_one_before};

    return RUN_SUITE("date", tests);
}

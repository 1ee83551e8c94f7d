/* SPDX-License-Identifier: MIT */
/* Reading traces and the settings of a model. */
#include "link_fixture.h"
#include "suite.h"

#include <unistd.h>

enum { WHY_MAX = 256 };

/* Leaves the error or the warning in `why`. */
static int parse(const char *text, const char *content, char why[WHY_MAX])
{
    const struct rdt_link_files files = {.read = read_string, .ctx = &content};
    struct rdt_link_model *model = NULL;
    struct rdt_link_config config;
    const int err =
        rdt_link_model_parse(&model, &config, text, content ? &files : NULL, why, WHY_MAX);

    if (rdt_link_model_warning(model))
        snprintf(why, WHY_MAX, "%s", rdt_link_model_warning(model));
    rdt_link_model_free(model);
    return err;
}

/* Half a second of 12 Mbit/s, and half a second of 1.2 Mbit/s that loses all.  The delay is 20 ms.
 */
static void expect_the_sample(const char *content, const char *warning)
{
    struct rdt_link *link = open_link("trace=t", content);
    char why[WHY_MAX];

    ck_assert_msg(capacity(link, 1000, 1500) == 750000, "%s", content);
    ck_assert_msg(capacity(link, 1500, 2000) == 75000, "%s", content);
    put(link, 1, PACKET, 100);
    put(link, 9, PACKET, 600);
    EXPECT_ARRIVALS(link, 121);
    rdt_link_free(link);
    ck_assert_int_eq(parse("trace=t", content, why), 0);
    ck_assert_str_eq(why, warning);
}

START_TEST(link_trace__every_spelling_gives_the_same_link)
{
    static const char *const contents[] = {
        "# recorded\ntime_s,rate_mbit,delay_ms,loss_percent\n0,12,20,0 # a\n\n0.5,1.2,20,100\n",
        "time,rate,delay,loss\n0,12mbit,20ms,0\n500ms,1200 kbit/s,0.02s,100%",
        "\xef\xbb\xbfTime (s);Rate [Mbit/s];Delay (ms);Loss %\r\n0;12;20;0\r\n0,5;1,200;20;100\r\n",
        "\"loss_fraction\",\"rtt_us\",\"Mbps\",\"t_ms\"\r\"0\",4e4,12,0\r1,4e4,\"1,2\",500\r",
        "timestamp_s\tbw_MB/"
        "s\tlatency_ms\tloss_pct\n1700000000\t1.5\t20\t0\n1700000000.5\t.15\t\t100",
        "# time_s rate_bps delay_s loss_ratio\n0.0e+00  1.2e+07 2.0e-02 0\n 5e-1 1.2E6 .02 1\n",
        "My link,,\n,,\n,time_s, rate_kBps, delay_ms, loss,\n0,0, 1500,, 0,\n1,.5, 150, 20, 100 "
        "%,\n",
        "0s,12mbit,20ms,0%\n0.5s,99mbit,20ms,0%\n0.5s,1.2mbit,20ms,100%\n",
    };

    for (size_t i = 0; i < sizeof contents / sizeof *contents; i++)
        expect_the_sample(contents[i], "");
}
END_TEST

START_TEST(link_trace__assumptions_are_reported)
{
    const char *units = "t: numbers without a unit are read as "
                        "time_s,rate_mbit,delay_ms,loss_percent; name the units in the header";

    expect_the_sample("time,rate,delay,loss\n0,12,20,0\n0.5,1.2,20,100\n", units);
    expect_the_sample("0,12,20,0\n0.5,1.2,20,100\n", units);
    expect_the_sample("time_ms;rate_mbit;delay_ms;loss%\n0;12;20;0\n500;1.200;20;100",
                      "t: numbers like 1.500 and 1,500 are read as 1.5");
    expect_the_sample("time_s,note,rate_mbit,delay_ms,loss%\n0,\"a, #b\",12,20,0\n.5,,1.2,20,100",
                      "t: unknown columns are ignored, such as \"note\"");
}
END_TEST

START_TEST(link_trace__the_best_column_of_each_quantity_is_read)
{
    expect_the_sample("seconds,end,start_s,bits_per_second,rtt,rttvar,loss%\n"
                      ".5,.5,0,12e6,40000,7,0\n.5,1,.5,12e5,40000,7,100\n",
                      "t: unknown columns are ignored, such as \"seconds\"");
    expect_the_sample("timezone,time_s,phy_mbps,rate_mbit,rtt_max,rtt_min,loss%\n"
                      "UTC,0,54,12,90,40ms,0\nUTC,.5,54,1.2,90,40ms,100\n",
                      "t: unknown columns are ignored, such as \"timezone\"");
    expect_the_sample("t_s,Speed (Mbps),pop_ping_ms,loss%\n0,12,40,0\n.5,1.2,40,100\n",
                      "t: the rate is read from \"Speed (Mbps)\"; "
                      "the delay is read from \"pop_ping_ms\"");
    expect_the_sample("t_s,kBps_down,delay_ms,loss%\n0,1500,20,0\n.5,150,NaN,100\n",
                      "t: cells such as NaN keep the value above them; "
                      "the rate is read from \"kBps_down\"");
}
END_TEST

START_TEST(link_trace__dates_and_times_of_day_are_read)
{
    static const char *const times[][2] = {
        {"9:59:59.75", "10:00:00.25"},
        {"23:59:59.5", "00:00:00"},
        {"2024-02-29 23:59:59.5", "2024-03-01 00:00:00"},
        {"2023-12-31T23:59:59.500Z", "2024-01-01T00:00:00Z"},
        {"2024-10-27T02:59:59.5+02:00", "2024-10-26T21:30:00-0330"},
    };
    char content[200];

    for (size_t i = 0; i < sizeof times / sizeof *times; i++) {
        snprintf(content, sizeof content, "time,Mbps,delay_ms,loss%%\n%s,12,20,0\n%s,1.2,20,100",
                 times[i][0], times[i][1]);
        expect_the_sample(content, "");
    }
}
END_TEST

static void expect_error(const char *text, const char *content, const char *start)
{
    char why[WHY_MAX];

    ck_assert_msg(parse(text, content, why) == RDT_EINVAL, "no error %s", start);
    ck_assert_msg(strncmp(why, start, strlen(start)) == 0, "%s instead of %s", why, start);
}

START_TEST(link_trace__an_error_names_the_file_and_the_line)
{
    static const char *const cases[][2] = {
        {"", "t:1: the trace is empty"},
        {"0\n0\n", "t:2: the last time"},
        {"1\r\n\r\n# a\r\n5\r\n4\r\n", "t:5: \"4\": expected a time that is not earlier"},
        {"1\n2x\n", "t:2: \"2x\": expected one time in ms"},
        {"-1\n", "t:1: \"-1\": expected one time in ms"},
        {"0.5\n", "t:1: \"0.5\": expected a whole number"},
        {"1700000000000\n", "t:1: \"1700000000000\": expected one time in ms since the start"},
        {"a,b\n1,2\n", "t:1: \"a,b\": expected a time in ms, or a header"},
        {"time,rate\n", "t:1: the trace has a header but no rows"},
        {"time,rate\n1,\n", "t:2: the trace has no rate"},
        {"time,rate_mb\n0,1\n", "t:1: \"rate_mb\": expected a name and a unit"},
        {"time,delay,rtt\n0,1,2\n", "t:1: \"rtt\": expected only one column"},
        {"time,rate\n0,1,5\n", "t:2: \"0,1,5\": expected 2 values, found 3"},
        {"time,rate\n0,1\n1\n", "t:3: \"1\": expected 2 values, found 1"},
        {"time,rate\n0,-1\n", "t:2: \"-1\": expected a rate"},
        {"time,rate\n0,inf\n", "t:2: \"inf\": expected a rate"},
        {"time,rate,delay\n0,nan,5\n", "t:2: the trace carries nothing"},
        {"seconds,Mbps\n1,5\n1,6\n", "t:3: all rows have the same time"},
        {"time,rtt\n0,47742\n", "t:2: \"47742\": expected at most 2000 ms, or a header"},
        {"time,rate\n1700000000000,1\n", "t:2: \"1700000000000\": expected seconds, or a header"},
        {"time,rate\n0,1\n1000,1\n", "t:3: \"1000,1\": expected rows at most 999 s apart"},
        {"t,DL_bitrate,up_mbps\n", "t:1: \"up_mbps\": expected only one column of rate, but"},
        {"Title\nduration,rate\n1,1\n", "t:2: \"duration,rate\": expected a column with the time"},
        {"t,error_rate,rx_bytes\n", "t:1: \"t,error_rate,rx_bytes\": expected a column of rate"},
        {"t,rate\n2023-02-29 1:00:00,1\n", "t:2: \"2023-02-29 1:00:00\": expected a time"},
        {"t,rate\n1:00:01,1\n1:00:00,1\n", "t:3: \"1:00:00,1\": expected a time that is not"},
        {"t,rate\n1:00:00,1\n5,1\n", "t:3: \"5\": expected a valid time in the format"},
        {"time,rate\n0,#N/A\n", "t:2: \"#N/A\": expected a rate"},
        {"time,rate\n#REF!,1\n", "t:2: \"#REF!\": expected a time"},
        {"time,rate\n0,5ms\n", "t:2: \"5ms\": expected a rate"},
        {"time,rate\n0,5000000\n", "t:2: \"5000000\": expected Mbit/s, or a header"},
        {"time,rate\n0,\"1,500\"\n", "t:2: \"1,500\": expected a decimal point"},
        {"time;rate\n0,5;1.500\n", "t:2: \"1.500\": expected the same decimal mark"},
        {"time,loss\n0,101\n", "t:2: \"101\": expected a loss"},
        {"time,rate\n12:30,1\n", "t:2: \"12:30\": expected a time"},
        {"time,rate\n2,1\n1,1\n", "t:3: \"1,1\": expected a time that is not earlier"},
        {"time,rate\n0,1\n1e9,1\n", "t:3: \"1e9,1\": expected a time at most 30 days"},
        {"time,rate\n0,0\n1,0\n", "t:3: the trace carries nothing"},
    };

    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        expect_error("trace=t", cases[i][0], cases[i][1]);
    expect_error("delays=d", "5\nlate\n", "d:2: \"late\": expected a delay");
    expect_error("delays=d", "0,20\n", "d:1: \"0,20\": expected one delay");
}
END_TEST

START_TEST(link_trace__bad_settings_are_refused)
{
    static const char *const values[] = {
        "trace=",    "profile=5g", "offset=3",    "police=2", "police=2mbit:9", "bunch=2s:1s",
        "bunch=1ns", "pause=1s",   "pause=1s:1s", "codel=0",  "codel=5ms:fast"};

    for (size_t i = 0; i < sizeof values / sizeof *values; i++)
        expect_error(values[i], NULL, values[i]);
    expect_error("codel", NULL, "codel needs a queue");
    expect_error("lte,starlink", NULL, "profile is given twice");
    expect_error("lte,trace=t", "1", "profile cannot be combined with trace");
    expect_error("rate=1mbit,trace=t", "1", "t has rates, so it cannot be combined with rate=");
    expect_error("trace=t", NULL, "t: files cannot be read here");
}
END_TEST

static void expect_load_error(const char *text, int err, const char *part)
{
    struct rdt_link_model *model;
    struct rdt_link_config config;
    char why[WHY_MAX];

    ck_assert_int_eq(rdt_link_model_load(&model, &config, text, why, sizeof why), err);
    ck_assert_msg(strstr(why, part), "%s", why);
}

START_TEST(link_trace__files_are_read_up_to_the_limit)
{
    char text[] = "trace=/tmp/rdt-trace-XXXXXX";
    char *path = strchr(text, '/');
    const int fd = mkstemp(path);
    struct rdt_link_model *model;
    struct rdt_link_config config;

    ck_assert_int_eq(write(fd, "1\n4\n", 4), 4);
    ck_assert_int_eq(rdt_link_model_load(&model, &config, text, NULL, 0), 0);
    ck_assert_uint_eq(config.rate_bps, 6000000);
    rdt_link_model_free(model);
    ck_assert_int_eq(ftruncate(fd, 9), 0);
    expect_load_error(text, RDT_EINVAL, ":3: found a NUL byte");
    ck_assert_int_eq(ftruncate(fd, RDT_LINK_TRACE_MAX + 1), 0);
    expect_load_error(text, RDT_EINVAL, "at most 64 MiB");
    close(fd);
    unlink(path);
    expect_load_error(text, RDT_ESYS, path);
    expect_load_error("trace=.", RDT_EINVAL, ".: not a regular file");
}
END_TEST

int main(int argc, char **argv)
{
    const TTest *const tests[] = {
        link_trace__every_spelling_gives_the_same_link,
        link_trace__assumptions_are_reported,
        link_trace__an_error_names_the_file_and_the_line,
        link_trace__bad_settings_are_refused,
        link_trace__files_are_read_up_to_the_limit,
        link_trace__the_best_column_of_each_quantity_is_read,
        link_trace__dates_and_times_of_day_are_read,
    };

    return SUITE_MAIN(argc, argv, "link_trace", tests);
}

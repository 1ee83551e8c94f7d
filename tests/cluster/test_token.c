/* SPDX-License-Identifier: MIT */
#define _GNU_SOURCE /* mkdtemp */

#include <cluster/proto/token.h>

#include <check.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static const char secret[] = "correct horse battery staple";
static const uint8_t seed[TOKEN_SEED] = {1, 2, 3};
static const uint8_t join_bytes[] = {0xef, 0xcd, 0xab, 0x89, 0x67, 0x45, 0x23, 0x01,
                                     0x02, 0x00, 0x00, 0x00, 0x02, 0x00, 0x6e, 0x31};

static const uint8_t coordinator_proof[TOKEN_PROOF] = {
    0x88, 0x3d, 0x56, 0xe0, 0x8f, 0xab, 0xd2, 0xa1, 0xbd, 0xbc, 0x58, 0xee, 0xb1, 0x55, 0x5f, 0xf8,
    0xf5, 0xfa, 0xc5, 0x35, 0x23, 0x12, 0x2c, 0x5f, 0xab, 0x2d, 0x3b, 0x81, 0xb8, 0x2a, 0xaf, 0x27,
};
static const uint8_t node_proof[TOKEN_PROOF] = {
    0x86, 0xbe, 0xcc, 0x56, 0xa4, 0xf0, 0x4f, 0x29, 0x98, 0x35, 0x5f, 0x69, 0xd7, 0x03, 0x3e, 0x1c,
    0x3c, 0x6e, 0x07, 0x7b, 0x24, 0x2e, 0x5c, 0x50, 0x9a, 0xe7, 0x97, 0x41, 0x86, 0x37, 0xb7, 0xa7,
};

static struct token_nonces nonces_example(void)
{
    struct token_nonces nonces;

    for (unsigned i = 0; i < TOKEN_NONCE; i++) {
        nonces.node[i] = (uint8_t)i;
        nonces.coordinator[i] = (uint8_t)(TOKEN_NONCE + i);
    }
    return nonces;
}

START_TEST(token__proofs_are_golden)
{
    const struct token_nonces nonces = nonces_example();
    uint8_t proof[TOKEN_PROOF];
    struct token token;

    token_init(&token, secret, strlen(secret), seed);
    token_prove(&token, TOKEN_COORDINATOR, &nonces, NULL, 0, proof);
    ck_assert_mem_eq(proof, coordinator_proof, sizeof proof);
    token_prove(&token, TOKEN_NODE, &nonces, join_bytes, sizeof join_bytes, proof);
    ck_assert_mem_eq(proof, node_proof, sizeof proof);
}
END_TEST

START_TEST(token__a_proof_is_of_its_side_its_connection_and_its_bytes)
{
    const struct token_nonces nonces = nonces_example();
    struct token_nonces others = nonces;
    uint8_t bytes[sizeof join_bytes], proof[TOKEN_PROOF];
    struct token token;

    token_init(&token, secret, strlen(secret), seed);
    memcpy(bytes, join_bytes, sizeof bytes);
    ck_assert(token_proves(&token, TOKEN_NODE, &nonces, bytes, sizeof bytes, node_proof));
    ck_assert(!token_proves(&token, TOKEN_COORDINATOR, &nonces, bytes, sizeof bytes, node_proof));
    ck_assert(!token_proves(&token, TOKEN_NODE, &nonces, bytes, sizeof bytes - 1, node_proof));
    others.node[31] ^= 1;
    ck_assert(!token_proves(&token, TOKEN_NODE, &others, bytes, sizeof bytes, node_proof));
    others = nonces;
    others.coordinator[0] ^= 0x80;
    ck_assert(!token_proves(&token, TOKEN_NODE, &others, bytes, sizeof bytes, node_proof));
    bytes[8] ^= 1;
    ck_assert(!token_proves(&token, TOKEN_NODE, &nonces, bytes, sizeof bytes, node_proof));
    for (size_t bit = 0; bit < (size_t)8 * TOKEN_PROOF; bit++) {
        memcpy(proof, node_proof, sizeof proof);
        proof[bit / 8] ^= (uint8_t)(1u << bit % 8);
        ck_assert(!token_proves(&token, TOKEN_NODE, &nonces, join_bytes, sizeof join_bytes, proof));
    }
}
END_TEST

START_TEST(token__another_secret_proves_nothing)
{
    const struct token_nonces nonces = nonces_example();
    struct token token;

    for (size_t len = TOKEN_MIN; len < strlen(secret); len++) {
        token_init(&token, secret, len, seed);
        ck_assert(
            !token_proves(&token, TOKEN_NODE, &nonces, join_bytes, sizeof join_bytes, node_proof));
    }
}
END_TEST

START_TEST(token__nonces_do_not_repeat)
{
    enum { COUNT = 200 };
    static uint8_t drawn[COUNT][TOKEN_NONCE];
    static const uint8_t other_seed[TOKEN_SEED] = {1, 2, 4};
    struct token token;

    token_init(&token, secret, strlen(secret), seed);
    for (size_t i = 0; i < COUNT; i++) {
        if (i == COUNT / 2)
            token_init(&token, secret, strlen(secret), other_seed);
        token_nonce(&token, drawn[i]);
        for (size_t before = 0; before < i; before++)
            ck_assert_mem_ne(drawn[before], drawn[i], TOKEN_NONCE);
    }
}
END_TEST

START_TEST(token__is_overwritten_at_the_end)
{
    static const struct token nothing;
    struct token token;

    token_init(&token, secret, strlen(secret), seed);
    token_nonce(&token, token.seed);
    token_fini(&token);
    ck_assert_mem_eq(&token, &nothing, sizeof token);
}
END_TEST

/* ---------- files ---------- */

static char directory[] = "/tmp/gradwire-token-XXXXXX";
static char path[64], why[256];

static int read_file(const void *bytes, size_t len, mode_t mode, struct token *out)
{
    FILE *file = fopen(path, "wb");

    ck_assert_ptr_nonnull(file);
    ck_assert_uint_eq(fwrite(bytes, 1, len, file), len);
    ck_assert_int_eq(fclose(file), 0);
    ck_assert_int_eq(chmod(path, mode), 0);
    why[0] = '\0';
    return token_read(out, path, seed, why, sizeof why);
}

static void refused(const char *with)
{
    ck_assert_msg(strstr(why, path) && strstr(why, with), "%s", why);
    ck_assert_ptr_null(strchr(why, '\n'));
}

static void enter(void)
{
    ck_assert_ptr_nonnull(mkdtemp(directory));
    snprintf(path, sizeof path, "%s/token", directory);
}

static void leave(void)
{
    unlink(path);
    rmdir(directory);
}

START_TEST(token__B06_a_file_holds_the_secret_and_white_space)
{
    const struct token_nonces nonces = nonces_example();
    uint8_t proof[TOKEN_PROOF];
    struct token token;
    char text[64];

    snprintf(text, sizeof text, "%s \r\n\n", secret);
    ck_assert_int_eq(read_file(text, strlen(text), 0600, &token), 0);
    token_prove(&token, TOKEN_COORDINATOR, &nonces, NULL, 0, proof);
    ck_assert_mem_eq(proof, coordinator_proof, sizeof proof);
    ck_assert_int_eq(read_file(secret, strlen(secret), 0640, &token), 0);
}
END_TEST

START_TEST(token__B06_a_file_that_cannot_be_a_token_is_named)
{
    static uint8_t bytes[TOKEN_MAX + 200];
    struct token token;

    memset(bytes, 'x', sizeof bytes);
    ck_assert_int_eq(read_file(bytes, TOKEN_MIN, 0600, &token), 0);
    ck_assert_int_eq(read_file(bytes, TOKEN_MAX, 0600, &token), 0);
    ck_assert_int_lt(read_file(bytes, TOKEN_MIN - 1, 0600, &token), 0);
    refused("too short: 15 bytes (allowed: 16 to 1024 bytes)");
    ck_assert_int_lt(read_file(bytes, TOKEN_MAX + 1, 0600, &token), 0);
    refused("too long");
    ck_assert_int_lt(read_file(bytes, sizeof bytes, 0600, &token), 0);
    refused("too long");
    ck_assert_int_lt(read_file("\n\n", 2, 0600, &token), 0);
    refused("empty");
    ck_assert_int_lt(read_file("", 0, 0600, &token), 0);
    refused("empty");
    ck_assert_int_lt(read_file(bytes, 40, 0644, &token), 0);
    refused("mode 0644 gives all users access; run chmod 600 on it");
    ck_assert_int_eq(unlink(path), 0);
    ck_assert_int_lt(token_read(&token, path, seed, why, sizeof why), 0);
    refused("No such file");
    ck_assert_int_eq(mkfifo(path, 0600), 0);
    ck_assert_int_lt(token_read(&token, path, seed, why, sizeof why), 0);
    refused("not a regular file");
    ck_assert_int_eq(unlink(path), 0);
    ck_assert_int_eq(mkdir(path, 0700), 0);
    ck_assert_int_lt(token_read(&token, path, seed, why, sizeof why), 0);
    refused("not a regular file");
    ck_assert_int_eq(rmdir(path), 0);
}
END_TEST

int main(void)
{
    Suite *suite = suite_create("token");
    TCase *tcase = tcase_create("token"), *files = tcase_create("files");
    SRunner *runner;
    int failed;

    tcase_add_test(tcase, token__proofs_are_golden);
    tcase_add_test(tcase, token__a_proof_is_of_its_side_its_connection_and_its_bytes);
    tcase_add_test(tcase, token__another_secret_proves_nothing);
    tcase_add_test(tcase, token__nonces_do_not_repeat);
    tcase_add_test(tcase, token__is_overwritten_at_the_end);
    tcase_add_checked_fixture(files, enter, leave);
    tcase_add_test(files, token__B06_a_file_holds_the_secret_and_white_space);
    tcase_add_test(files, token__B06_a_file_that_cannot_be_a_token_is_named);
    suite_add_tcase(suite, tcase);
    suite_add_tcase(suite, files);
    runner = srunner_create(suite);
    srunner_run_all(runner, CK_NORMAL);
    failed = srunner_ntests_failed(runner);
    srunner_free(runner);
    return failed ? EXIT_FAILURE : EXIT_SUCCESS;
}

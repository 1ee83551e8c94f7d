/* SPDX-License-Identifier: MIT */
#include "ipsec_mb.h"

#include <assert.h>
#include <intel-ipsec-mb.h>
#include <sodium.h>

/* A program that links librdt.a with only libsodium still links, and then uses libsodium. */
#pragma weak imb_get_version
#pragma weak imb_get_mb_mgr_size
#pragma weak imb_set_pointers_mb_mgr
#pragma weak init_mb_mgr_auto

enum { PATCH_LEVEL_BITS = 8 };

struct ipsec_mb {
    IMB_MGR manager; /* The library keeps more of its state after this. */
};

/* The structs change between minor versions that share a SONAME. */
static bool is_usable(void)
{
    const bool is_linked =
        imb_get_version && imb_get_mb_mgr_size && imb_set_pointers_mb_mgr && init_mb_mgr_auto;

    return is_linked && sizeof(struct gcm_key_data) <= AEAD_SCHEDULE &&
           imb_get_version() >> PATCH_LEVEL_BITS == IMB_VERSION_NUM >> PATCH_LEVEL_BITS;
}

size_t ipsec_mb_bytes(void)
{
    return is_usable() ? imb_get_mb_mgr_size() : 0;
}

const struct ipsec_mb *ipsec_mb_init(void *memory)
{
    IMB_ARCH arch = IMB_ARCH_NONE;
    IMB_MGR *manager = is_usable() ? imb_set_pointers_mb_mgr(memory, 0, 1) : NULL;

    if (!manager)
        return NULL;
    init_mb_mgr_auto(manager, &arch);
    return arch >= IMB_ARCH_SSE && manager->imb_errno == 0 ? memory : NULL;
}

void ipsec_mb_expand_key(struct aead *aead)
{
    IMB_AES256_GCM_PRE(&aead->ipsec_mb->manager, aead->key, (void *)aead->schedule);
}

void ipsec_mb_seal(const struct aead *aead, const uint8_t *iv, const struct aead_message *message)
{
    const IMB_MGR *manager = &aead->ipsec_mb->manager;
    const struct gcm_key_data *key = (const void *)aead->schedule;
    const struct aead_payload *payload = &message->payload;
    uint8_t *text = message->text;
    struct gcm_context_data context;

    if (payload->len == 0) {
        IMB_AES256_GCM_ENC(manager, key, &context, text, text, message->text_len, iv,
                           message->associated, message->associated_len, message->tag, AEAD_TAG);
        return;
    }
    const size_t head_len = (size_t)(payload->to - text);
    const size_t tail_len = message->text_len - head_len - payload->len;
    uint8_t *tail = payload->to + payload->len;

    assert(head_len + payload->len <= message->text_len);
    IMB_AES256_GCM_INIT(manager, key, &context, iv, message->associated, message->associated_len);
    IMB_AES256_GCM_ENC_UPDATE(manager, key, &context, text, text, head_len);
    IMB_AES256_GCM_ENC_UPDATE(manager, key, &context, payload->to, payload->from, payload->len);
    if (tail_len > 0)
        IMB_AES256_GCM_ENC_UPDATE(manager, key, &context, tail, tail, tail_len);
    IMB_AES256_GCM_ENC_FINALIZE(manager, key, &context, message->tag, AEAD_TAG);
}

bool ipsec_mb_open(const struct aead *aead, const uint8_t *iv, const struct aead_message *message)
{
    struct gcm_context_data context;
    uint8_t tag[AEAD_TAG];

    /* The library reports no error here, so the comparison must fail unless it writes a tag. */
    for (size_t i = 0; i < sizeof tag; i++)
        tag[i] = (uint8_t)~message->tag[i];
    IMB_AES256_GCM_DEC(&aead->ipsec_mb->manager, (const void *)aead->schedule, &context,
                       message->text, message->text, message->text_len, iv, message->associated,
                       message->associated_len, tag, sizeof tag);
    if (crypto_verify_16(tag, message->tag) == 0)
        return true;
    /* The text of a forgery reveals the key stream of the packet with the same nonce. */
    sodium_memzero(message->text, message->text_len);
    sodium_memzero(tag, sizeof tag);
    return false;
}

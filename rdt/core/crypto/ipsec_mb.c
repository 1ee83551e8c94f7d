/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the library is loaded with dlopen, and is never linked.  Programs then run on machines
 * without it and keep their link flags, and its unprefixed symbols, such as sha256_digest, cannot
 * replace theirs.  It is loaded at the start, because rdt_open promises to do no I/O, and a sandbox
 * may enforce that.  It stays loaded until the process ends.
 */
#include "ipsec_mb.h"

#include <assert.h>
#include <dlfcn.h>
#include <intel-ipsec-mb.h>
#include <sodium.h>
#include <string.h>
#include <sys/auxv.h>

enum { PATCH_LEVEL_BITS = 8 };

struct ipsec_mb {
    IMB_MGR manager; /* The library keeps more of its state after this. */
};

struct library {
    unsigned (*version)(void);
    size_t (*manager_bytes)(void);
    IMB_MGR *(*place_manager)(void *memory, uint64_t flags, unsigned reset);
    void (*init_manager)(IMB_MGR *manager, IMB_ARCH *arch);
};

/* Both are constant after the constructor. */
static struct library library;
static bool is_loaded;

static bool find(void *handle, const char *name, void *function_out)
{
    const void *address = dlsym(handle, name);

    memcpy(function_out, &address, sizeof address);
    return address != NULL;
}

static bool load(struct library *out)
{
    const char *name =
        IMB_VERSION_NUM < IMB_VERSION(2, 0, 0) ? "libIPSec_MB.so.1" : "libIPSec_MB.so.2";
    const bool is_static_program = getauxval(AT_BASE) == 0;
    void *handle = is_static_program ? NULL : dlopen(name, RTLD_NOW | RTLD_LOCAL);

    if (!handle || !find(handle, "imb_get_version", &out->version) ||
        !find(handle, "imb_get_mb_mgr_size", &out->manager_bytes) ||
        !find(handle, "imb_set_pointers_mb_mgr", &out->place_manager) ||
        !find(handle, "init_mb_mgr_auto", &out->init_manager))
        return false;
    /* The structs change between minor versions that share a SONAME. */
    return out->version() >> PATCH_LEVEL_BITS == IMB_VERSION_NUM >> PATCH_LEVEL_BITS &&
           sizeof(struct gcm_key_data) <= AEAD_SCHEDULE && out->manager_bytes() <= IPSEC_MB_BYTES;
}

__attribute__((constructor(101))) static void load_at_start(void)
{
    is_loaded = load(&library);
}

const struct ipsec_mb *ipsec_mb_load(void *memory)
{
    IMB_ARCH arch = IMB_ARCH_NONE;
    IMB_MGR *manager = is_loaded ? library.place_manager(memory, 0, 1) : NULL;

    if (!manager)
        return NULL;
    library.init_manager(manager, &arch);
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

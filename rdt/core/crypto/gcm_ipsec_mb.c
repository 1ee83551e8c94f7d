/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: the library is loaded with dlopen, and is never linked.  Programs then run on machines
 * without it and keep their link flags, and its unprefixed symbols, such as sha256_digest, cannot
 * replace theirs.  It is loaded at the start, because rdt_open promises to do no I/O, and a sandbox
 * may enforce that.  It stays loaded until the process ends.
 */
#include "gcm.h"

#include "../util/cpu.h"

#include <dlfcn.h>
#include <intel-ipsec-mb.h>
#include <sodium.h>
#include <string.h>
#include <sys/auxv.h>

enum { PATCH_LEVEL_BITS = 8 };

struct gcm {
    IMB_MGR manager; /* The library keeps more of its state after this. */
};

/* AES-128-GCM for one instruction set. */
struct kernel {
    aes_gcm_pre_t expand_key;
    aes_gcm_enc_dec_t encrypt, decrypt;
};

struct library {
    unsigned (*version)(void);
    size_t (*manager_bytes)(void);
    IMB_MGR *(*place_manager)(void *memory, uint64_t flags, unsigned reset);
    void (*init_manager)(IMB_MGR *manager, IMB_ARCH *arch);
    bool has_vaes_avx2; /* from version 1.5 */
    struct kernel vaes_avx2;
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
        IMB_VERSION_NUM < IMB_VERSION(2, 0, 0) ? IPSEC_MB_NAME ".so.1" : IPSEC_MB_NAME ".so.2";
    const bool is_static_program = getauxval(AT_BASE) == 0;
    void *handle = is_static_program ? NULL : dlopen(name, RTLD_NOW | RTLD_LOCAL);

    if (!handle || !find(handle, "imb_get_version", &out->version) ||
        !find(handle, "imb_get_mb_mgr_size", &out->manager_bytes) ||
        !find(handle, "imb_set_pointers_mb_mgr", &out->place_manager) ||
        !find(handle, "init_mb_mgr_auto", &out->init_manager))
        return false;
    out->has_vaes_avx2 = find(handle, "aes_gcm_pre_128_vaes_avx2", &out->vaes_avx2.expand_key) &&
                         find(handle, "aes_gcm_enc_128_vaes_avx2", &out->vaes_avx2.encrypt) &&
                         find(handle, "aes_gcm_dec_128_vaes_avx2", &out->vaes_avx2.decrypt);
    /* The structs change between minor versions that share a SONAME. */
    return out->version() >> PATCH_LEVEL_BITS == IMB_VERSION_NUM >> PATCH_LEVEL_BITS &&
           sizeof(struct gcm_key_data) <= AEAD_SCHEDULE && out->manager_bytes() <= GCM_BYTES;
}

/* The library chooses its code by the CPU's feature bits alone, so it would use disabled registers.
 */
__attribute__((constructor(101))) static void load_at_start(void)
{
    is_loaded = !cpu_has_disabled_registers() && load(&library);
}

/* The library chooses one instruction set for all of its algorithms, and the set with this kernel
 * needs GFNI, which Zen 3 lacks.  The kernel itself does not use GFNI. */
static void prefer_vaes_avx2(IMB_MGR *manager)
{
    const uint64_t needed = IMB_FEATURE_VAES | IMB_FEATURE_VPCLMULQDQ;

    if (!library.has_vaes_avx2 || (manager->features & needed) != needed)
        return;
    manager->gcm128_pre = library.vaes_avx2.expand_key;
    manager->gcm128_enc = library.vaes_avx2.encrypt;
    manager->gcm128_dec = library.vaes_avx2.decrypt;
}

struct gcm *gcm_open(void *memory)
{
    const bool is_usable = is_loaded && crypto_aead_aes256gcm_is_available();
    IMB_ARCH arch = IMB_ARCH_NONE;
    IMB_MGR *manager = is_usable ? library.place_manager(memory, 0, 1) : NULL;

    if (!manager)
        return NULL;
    library.init_manager(manager, &arch);
    if (arch == IMB_ARCH_AVX2)
        prefer_vaes_avx2(manager);
    return arch >= IMB_ARCH_SSE && manager->imb_errno == 0 ? memory : NULL;
}

void gcm_close(struct gcm *gcm)
{
    (void)gcm; /* It holds only the caller's memory. */
}

void gcm_wipe_key(struct gcm *gcm)
{
    (void)gcm; /* Each key is expanded into its own struct aead. */
}

void gcm_expand_key(struct aead *aead)
{
    if (aead->cipher == RDT_CIPHER_AES128_GCM)
        IMB_AES128_GCM_PRE(&aead->gcm->manager, aead->key, (void *)aead->schedule);
    else
        IMB_AES256_GCM_PRE(&aead->gcm->manager, aead->key, (void *)aead->schedule);
}

/* The VAES kernel of version 2.0 returns without this, which slows the SSE code that
 * follows on Intel's CPUs. */
__attribute__((target("avx"))) static void clear_upper_halves(void)
{
    __builtin_ia32_vzeroupper();
}

static void transform(aes_gcm_enc_dec_t function, const struct aead *aead, const uint8_t *iv,
                      const struct aead_message *message, uint8_t *tag)
{
    struct gcm_context_data context;

    function((const void *)aead->schedule, &context, message->text, message->text,
             message->text_len, iv, message->associated, message->associated_len, tag, AEAD_TAG);
    if (aead->gcm->manager.used_arch == IMB_ARCH_AVX2)
        clear_upper_halves();
}

void gcm_encrypt(const struct aead *aead, const uint8_t *iv, const struct aead_message *message)
{
    const IMB_MGR *manager = &aead->gcm->manager;

    transform(aead->cipher == RDT_CIPHER_AES128_GCM ? manager->gcm128_enc : manager->gcm256_enc,
              aead, iv, message, message->tag);
}

bool gcm_decrypt(const struct aead *aead, const uint8_t *iv, const struct aead_message *message)
{
    const IMB_MGR *manager = &aead->gcm->manager;
    uint8_t tag[AEAD_TAG];

    /* The library reports no error here, so the comparison must fail unless it writes a tag. */
    for (size_t i = 0; i < sizeof tag; i++)
        tag[i] = (uint8_t)~message->tag[i];
    transform(aead->cipher == RDT_CIPHER_AES128_GCM ? manager->gcm128_dec : manager->gcm256_dec,
              aead, iv, message, tag);
    if (crypto_verify_16(tag, message->tag) == 0)
        return true;
    sodium_memzero(tag, sizeof tag);
    return false;
}

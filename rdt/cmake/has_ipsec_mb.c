/* SPDX-License-Identifier: MIT */
/* Compiles and links only with a version of intel-ipsec-mb that core/crypto/ipsec_mb.c can use. */
#include <intel-ipsec-mb.h>

#if IMB_VERSION_NUM < 0x10300 || IMB_VERSION_NUM >= 0x30000
#error "the version is not between 1.3 and 2.x"
#endif

int main(void)
{
    return imb_get_mb_mgr_size() == 0;
}

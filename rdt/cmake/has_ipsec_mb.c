/* SPDX-License-Identifier: MIT */
/* Compiles and links only with a version of intel-ipsec-mb that core/crypto/ipsec_mb.c can use, and
 * where dlopen needs no link flag. */
#include <dlfcn.h>
#include <intel-ipsec-mb.h>

#if !defined(__x86_64__) || IMB_VERSION_NUM < 0x10300 || IMB_VERSION_NUM >= 0x30000
#error "needs x86-64 and a version from 1.3 to 2.x"
#endif

int main(void)
{
    return !dlopen(0, RTLD_NOW);
}

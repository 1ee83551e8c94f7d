# SPDX-License-Identifier: MIT
#
# Chooses the library that computes AES-GCM.  Sets RDT_GCM, which names a core/crypto/gcm_*.c,
# and gcm_libraries and gcm_include_dirs.  Only a user who turns RDT_LIBCRYPTO off can get `absent`.
set(RDT_IPSEC_MB_NAME libIPSec_MB CACHE STRING "The name of intel-ipsec-mb's file, up to .so")
mark_as_advanced(RDT_IPSEC_MB_NAME)
set(gcm absent)
set(gcm_libraries)
set(gcm_include_dirs)

if(RDT_IPSEC_MB)
  # It has no pkg-config file.  This runs every time, so a later installation is noticed.
  try_compile(RDT_HAS_IPSEC_MB ${CMAKE_CURRENT_BINARY_DIR}/ipsec_mb
    ${CMAKE_CURRENT_LIST_DIR}/has_ipsec_mb.c LINK_LIBRARIES ${CMAKE_DL_LIBS})
endif()

if(RDT_IPSEC_MB AND RDT_HAS_IPSEC_MB)
  set(gcm ipsec_mb)
  include(CheckFunctionExists)
  check_function_exists(dlopen RDT_LIBC_HAS_DLOPEN)
  if(NOT RDT_LIBC_HAS_DLOPEN) # before glibc 2.34
    set(gcm_libraries ${CMAKE_DL_LIBS})
  endif()
  message(STATUS "rdt: intel-ipsec-mb will compute AES-GCM")
elseif(RDT_LIBCRYPTO)
  pkg_check_modules(LIBCRYPTO IMPORTED_TARGET libcrypto>=1.1.1)
  if(NOT LIBCRYPTO_FOUND)
    message(FATAL_ERROR "rdt: found no library for fast encryption. Install intel-ipsec-mb on "
      "x86-64 (Debian: libipsec-mb-dev, Fedora: intel-ipsec-mb-devel), or OpenSSL (libssl-dev, "
      "openssl-devel). -DRDT_LIBCRYPTO=OFF builds with libsodium's slower ciphers alone.")
  endif()
  set(gcm libcrypto)
  rdt_dependency(rdt::libcrypto LIBCRYPTO)
  set(gcm_libraries rdt::libcrypto)
  set(gcm_include_dirs ${LIBCRYPTO_INCLUDE_DIRS})
  message(STATUS "rdt: OpenSSL's libcrypto will compute AES-GCM")
  if(RDT_IPSEC_MB AND CMAKE_SYSTEM_PROCESSOR MATCHES "^(x86_64|AMD64|amd64)$")
    message(NOTICE "rdt: encryption is faster with intel-ipsec-mb 1.3 to 2.x "
      "(Debian: libipsec-mb-dev, Fedora: intel-ipsec-mb-devel)")
  endif()
endif()
set(RDT_GCM ${gcm} CACHE INTERNAL "Also read by the tests and the packages")

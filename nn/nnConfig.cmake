# SPDX-License-Identifier: MIT
include(CMakeFindDependencyMacro)
find_dependency(PkgConfig)
find_dependency(ZLIB)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
pkg_check_modules(XXHASH REQUIRED IMPORTED_TARGET libxxhash)
pkg_check_modules(NN_FORMATS REQUIRED IMPORTED_TARGET libpng libjpeg libtiff-4 libwebp libwebpdemux libexif libzip expat)
include(${CMAKE_CURRENT_LIST_DIR}/nnTargets.cmake)

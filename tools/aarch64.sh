# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# Unpacking Debian's packages, and cross-compiling against those for arm64.  Source it after lib.sh.
# No architecture is added to the system's package database.

sysroot=$PWD/build/aarch64/sysroot
libs=$sysroot/usr/lib/aarch64-linux-gnu

# shellcheck disable=SC2034 # for the scripts that source this
cross_options=(-DCMAKE_SYSTEM_NAME=Linux -DCMAKE_SYSTEM_PROCESSOR=aarch64
    -DCMAKE_C_COMPILER=aarch64-linux-gnu-gcc -DCMAKE_FIND_ROOT_PATH="$sysroot"
    -DCMAKE_EXE_LINKER_FLAGS="-Wl,-rpath-link,'$libs'"
    -DCMAKE_C_FLAGS="-isystem '$sysroot/usr/include' -isystem '$sysroot/usr/include/aarch64-linux-gnu'")

# [debian_suite=NAME] unpack_debian ARCH ROOT PACKAGE...: fills ROOT with these packages, without their
# dependencies, unless it has them already.  ROOT/packages gets the file list and the control file of
# each.  They come from this machine's sources, or from that release of Debian.
unpack_debian() {
    local debian_arch=$1 root=$2 state=$PWD/build/apt-$1 deb name link
    local apt=(apt-get -qq -o "APT::Architecture=$debian_arch" -o "APT::Architectures=$debian_arch"
        -o "Dir::State=$state" -o "Dir::State::status=$state/status" -o "Dir::Cache=$state")
    shift 2
    ! cmp -s - "$root/packages/names" <<<"$*" || return 0
    say "downloading $debian_arch packages for $root"
    rm -rf "$root" "$state"/*.deb
    mkdir -p "$state/lists/partial" "$root/packages" "$root"/{usr/,}lib
    touch "$state/status"
    if [ -n "${debian_suite:-}" ]; then
        echo "deb http://deb.debian.org/debian $debian_suite main" >"$state/sources.list"
        apt+=(-o "Dir::Etc::SourceList=$state/sources.list" -o Dir::Etc::SourceParts=/dev/null)
    fi
    "${apt[@]}" update
    (cd "$state" && "${apt[@]}" download "$@")
    for deb in "$state"/*.deb; do
        name=$(dpkg-deb --field "$deb" Package)
        dpkg-deb --field "$deb" >"$root/packages/$name.control"
        dpkg-deb --vextract "$deb" "$root" >"$root/packages/$name.list"
    done
    cp -a "$root/lib/." "$root/usr/lib/"
    rm -r "${root:?}/lib"
    ln -s usr/lib "$root/lib"
    # A broken libz.so would make the linker take libz.a.
    find "$root" -lname '/*' | while read -r link; do
        ln -sfnr "$root$(readlink "$link")" "$link"
    done
    echo "$*" >"$root/packages/names"
}

# unpack_ipsec_mb ROOT: the intel-ipsec-mb of the x86-64 wheel.  conda-forge has none, and Debian 12's
# has no AES-GCM for CPUs with VAES but without AVX-512.  Debian 13's needs only glibc 2.14.
unpack_ipsec_mb() {
    debian_suite=trixie unpack_debian amd64 "$1" libipsec-mb{2,-dev}
}

unpack_sysroot() {
    unpack_debian arm64 "$sysroot" liburing{2,-dev} libxxhash{0,-dev} libsodium{23,-dev} \
        libjansson{4,-dev} zlib1g{,-dev} libopenblas{0-pthread,-pthread-dev} libgfortran5 \
        libpng{16-16,-dev} libjpeg62-turbo{,-dev} libexif{12,-dev} libzip{4,-dev} libbz2-1.0 \
        libtiff{6,-dev} libwebp{7,demux2,-dev} libzstd{1,-dev} liblzma{5,-dev} libdeflate{0,-dev} \
        liblerc4 libjbig0 libstdc++6 libgcc-s1 gcc-12-base \
        libmicrohttpd{12,-dev} libgnutls30 libp11-kit0 libidn2-0 libunistring2 libtasn1-6 \
        libnettle8 libhogweed6 libgmp10 libffi8 libncurses{w6,-dev} libtinfo6 \
        libssl{3,-dev} check libsubunit{0,-dev}
}

# with_sysroot COMMAND...: runs a command whose pkg-config must find the arm64 libraries.  conda-forge's
# pkg-config would add the sysroot twice.
with_sysroot() {
    PKG_CONFIG=/usr/bin/pkg-config PKG_CONFIG_SYSROOT_DIR=$sysroot PKG_CONFIG_LIBDIR=$libs/pkgconfig "$@"
}

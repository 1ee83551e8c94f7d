# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# The paths that each stage of .ci/full reads, as git pathspecs.  A pass counts until one of them changes.
#
# The gate runs on the tree of every release.  So a stage omits a file if it does nothing with it
# that the gate does not also do, such as compiling code that it never runs.  When in doubt, list it.

common_paths=(.ci/stages.sh tools/lib.sh tools/packages)
# record.sh adds the top CMakeLists.txt, without its version.
cmake_paths=(CMakePresets.json cmake nn/cmake/exact_math.cmake)
ctest_paths=(tools/passes.py tools/verdict.sh tests/marks.c tests/regions.h tests/supervise.c)
rdt_paths=(rdt tests/rdt tests/cluster/random.h tests/python/ports.py "${cmake_paths[@]}" "${ctest_paths[@]}")
program_paths=(rdt nn cluster lib train blocks node coordinator python/native tools/netem "${cmake_paths[@]}")
package_paths=("${program_paths[@]}" python pyproject.toml packaging LICENSE)
# PyTorch's members run neither the node nor libnn's engine, but libnn's files and hashes.
pytorch_paths=(rdt cluster lib coordinator nn/src/base nn/src/readers/io python pyproject.toml
    tools/python.lock tools/test-env tools/uv_install.py tests/python/{ports.py,requirements.txt} "${cmake_paths[@]}")
c_paths=("${program_paths[@]}" '*.c' '*.h' '*.cmake' '*/CMakeLists.txt')
install_paths=("${package_paths[@]}" README.md examples tools/{install,python.lock,uv_install.py} tests/e2e/manual.py)

# paths_of STAGE: prints one on each line.
paths_of() {
    local paths
    case $1 in
    musl)
        paths=("${rdt_paths[@]}" tools/test-musl tests/musl tests/rdt_uring tools/bench/train/buffer_limit.c)
        ;;
    ciphers)
        paths=("${rdt_paths[@]}" tools/test-ciphers tools/wireshark packaging/wheel/toolchain.txt
            'tools/bench/transport/*.[ch]' tools/bench/transport/CMakeLists.txt
            tests/fuzz/{CMakeLists.txt,fuzz.c,fuzz.h,fuzz_encrypted.c,replay.c,corpus/encrypted})
        ;;
    opacus)
        paths=("${pytorch_paths[@]}" tests/supervise.c 'tests/python/standin*.py'
            tests/python/{test_elastic_guards,children,elastic_case}.py)
        ;;
    ollama)
        paths=("${pytorch_paths[@]}" tests/python/with_ollama.py tests/e2e/manual.py examples/chats.jsonl
            docs/guide/finetune-result.md)
        ;;
    docs) # The site shows other files as they are, and the gate checks that their links lead somewhere.
        paths=('*.md' docs '*/include/*.h' python/gradwire tools/docs tools/site tests/docs tests/dashboard/chromium.py)
        ;;
    fuzz)
        paths=("${program_paths[@]}" "${ctest_paths[@]}" tools/fuzz tests/CMakeLists.txt
            tests/{fuzz,cluster,coordinator,elastic,federated,train} 'tests/*.h')
        ;;
    check) paths=("${c_paths[@]}" '*.clang-tidy' tools/check packaging) ;;
    mutants) paths=("${c_paths[@]}" tools/mutants tools/datasets examples tests ':!tests/compat' ':!tests/*.py') ;;
    portability)
        paths=("${c_paths[@]}" "${ctest_paths[@]}" tools/test-portability packaging
            tests/{e2e,rdt_uring} tests/python/ports.py)
        ;;
    aarch64)
        paths=("${program_paths[@]}" tools/{test-aarch64,aarch64.sh} tests/{nn,matmul,rdt} tests/supervise.c 'tests/*.h'
            tests/e2e/{mixed_cpus,gradwire,matrices}.py tests/python/ports.py examples)
        ;;
    wheel-aarch64)
        paths=("${package_paths[@]}" .ci/full README.md tools/{wheel,aarch64.sh,test-env,python.lock}
            tests/packaging tests/python/{install,aarch64_root,'installed_*'}.py)
        ;;
    oldest)
        paths=("${package_paths[@]}" "${ctest_paths[@]}" .ci/full README.md docs/guide docs/reference examples
            tools/uv_install.py tests/{python,e2e} 'tests/*CMakeLists.txt')
        ;;
    readme) paths=("${install_paths[@]}" tools/{quickstart,datasets} tests/packaging/readme_commands.py) ;;
    install)
        paths=("${install_paths[@]}" .dockerignore .gitignore docs/guide/{install,launchers}.md tests/packaging
            tests/e2e/gradwire.py tests/python/ports.py)
        ;;
    realtime) paths=(. ':!CHANGELOG.md' ':!CONTRIBUTING.md' ':!docs/benchmarks' ':!docs/design' ':!tests/compat') ;;
    *) paths=(.) ;; # gate, long, integration, asan, tsan, wheel, and the nightly stages
    esac
    printf '%s\n' "${paths[@]}" "${common_paths[@]}"
}

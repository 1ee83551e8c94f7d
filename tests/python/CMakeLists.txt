# SPDX-License-Identifier: MIT
#
# An interpreter built without a sanitizer cannot load libraries built with one.
if(GRADWIRE_SANITIZE)
  return()
endif()

set(with_package env PYTHONPATH=${PROJECT_SOURCE_DIR}/python PYTHONDONTWRITEBYTECODE=1)
foreach(part model rdt)
  gradwire_script_test(NAME python_${part} LABELS python e2e TIMEOUT 180
    COMMAND ${with_package} python3 tests/python/test_${part}.py)
endforeach()

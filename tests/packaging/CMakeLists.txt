# SPDX-License-Identifier: MIT
gradwire_script_test(NAME packaging_help LABELS checks long
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/from_help.py)
gradwire_script_test(NAME packaging_manual LABELS checks
  COMMAND python3 ${PROJECT_SOURCE_DIR}/tests/checks/links.py ${PROJECT_BINARY_DIR}/packaging/doc)
gradwire_script_test(NAME packaging_without_apt LABELS checks quick
  COMMAND python3 ${CMAKE_CURRENT_SOURCE_DIR}/without_apt.py)
gradwire_script_test(NAME packaging_wheel_licences LABELS checks quick
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/wheel_licences.py)
gradwire_script_test(NAME packaging_uninstall LABELS checks
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/uninstall.py)
gradwire_script_test(NAME packaging_shells LABELS integration
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/shells.py)
gradwire_script_test(NAME packaging_pip_settings LABELS integration
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/pip_settings.py)
gradwire_script_test(NAME packaging_containers LABELS integration TIMEOUT 300
  COMMAND /usr/bin/python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/containers.py)
gradwire_script_test(NAME packaging_debian LABELS integration TIMEOUT 600
  COMMAND python3 -B ${CMAKE_CURRENT_SOURCE_DIR}/debian_root.py)

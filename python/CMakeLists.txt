# SPDX-License-Identifier: MIT
#
# What pip puts into the wheel besides the Python files.  native/CMakeLists.txt lists the native ones.
if(GRADWIRE_BUILT)
  add_custom_target(wheel_contents)
  install(SCRIPT ${GRADWIRE_BUILT}/python/native/cmake_install.cmake COMPONENT python)
endif()

# These go to the environment's share/.
set(share ${SKBUILD_DATA_DIR}/share)
install(FILES ../packaging/gradwire.1 DESTINATION ${share}/man/man1 COMPONENT python)
install(FILES ../packaging/gradwire.bash DESTINATION ${share}/bash-completion/completions
  RENAME gradwire COMPONENT python)
install(FILES ../packaging/gradwire.zsh DESTINATION ${share}/zsh/site-functions
  RENAME _gradwire COMPONENT python)
install(FILES ../packaging/gradwire.fish DESTINATION ${share}/fish/vendor_completions.d COMPONENT python)

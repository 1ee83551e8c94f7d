# SPDX-License-Identifier: MIT
#
# For others: find_package(nn), pkg-config nn.  `cmake --install build --component nn` is this alone.

# libnn.a has the objects of the engine and the readers, with a prefix on every internal name.
# Merging them into one object could hide those names, but every program would then get all the code.
add_library(nn_public STATIC)
foreach(part nn nn_readers)
  get_target_property(borrowed ${part} SOURCES)
  list(FILTER borrowed INCLUDE REGEX "TARGET_OBJECTS")
  target_sources(nn_public PRIVATE $<TARGET_OBJECTS:${part}> ${borrowed})
endforeach()
set_target_properties(nn_public PROPERTIES OUTPUT_NAME nn EXPORT_NAME nn LINKER_LANGUAGE C)
target_include_directories(nn_public INTERFACE
  $<BUILD_INTERFACE:${CMAKE_CURRENT_SOURCE_DIR}/include>
  $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
target_link_libraries(nn_public PRIVATE ${NN_ENGINE_LIBRARIES} ${NN_READER_LIBRARIES})
add_custom_command(TARGET nn_public POST_BUILD VERBATIM
  COMMAND ${CMAKE_COMMAND} -DARCHIVE=$<TARGET_FILE:nn_public> -DNM=${CMAKE_NM}
    -DOBJCOPY=${CMAKE_OBJCOPY} -P ${CMAKE_CURRENT_LIST_DIR}/prefix_symbols.cmake)

include(CMakePackageConfigHelpers)
set(NN_CONFIG_DIR ${CMAKE_INSTALL_LIBDIR}/cmake/nn)
file(RELATIVE_PATH NN_PC_INCLUDEDIR
  ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_FULL_INCLUDEDIR})
list(JOIN NN_FORMAT_MODULES " " NN_FORMAT_REQUIRES)
configure_file(nn.pc.in nn.pc @ONLY)
configure_file(nnConfig.cmake.in nnConfig.cmake @ONLY)
write_basic_package_version_file(nnConfigVersion.cmake COMPATIBILITY SameMinorVersion)
install(TARGETS nn_public EXPORT nnTargets COMPONENT nn)
install(EXPORT nnTargets NAMESPACE nn:: DESTINATION ${NN_CONFIG_DIR} COMPONENT nn)
install(DIRECTORY include/nn DESTINATION ${CMAKE_INSTALL_INCLUDEDIR} COMPONENT nn
  PATTERN internal EXCLUDE)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/nnConfig.cmake ${CMAKE_CURRENT_BINARY_DIR}/nnConfigVersion.cmake
  DESTINATION ${NN_CONFIG_DIR} COMPONENT nn)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/nn.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig
  COMPONENT nn)

# SPDX-License-Identifier: MIT
#
# gradwire-coordinator.  coordinator_core is the part without sockets, files and clocks: tests and
# the simulator link it too.
add_library(coordinator_core STATIC train/assign.c train/best.c train/commit.c train/coord.c membership/guest.c train/members.c membership/patience.c matmul/product.c matmul/product_check.c
  matmul/product_members.c matmul/product_deal.c train/quorum.c train/reduce.c train/saving.c train/stuck.c)
target_link_libraries(coordinator_core PUBLIC cluster nn PRIVATE gradwire_options m)

add_library(coordinator_run STATIC run/args.c store/checkpoint.c store/checkpoint_state.c cmd/eval.c cmd/eval_targets.c run/local.c run/matmul.c run/matmul_local.c
  cmd/plan.c run/progress.c run/resume.c store/room.c store/rundir.c run/session.c run/setup.c run/standalone.c cmd/verify.c
  cmd/init.c cmd/init_config.c cmd/predict.c run/datasets.c run/operands.c store/csv_writer.c)
target_compile_definitions(coordinator_run PRIVATE _GNU_SOURCE)
target_link_libraries(coordinator_run PUBLIC coordinator_core node_core PRIVATE gradwire_options)

add_executable(coordinator cmd/main.c run/matmul_remote.c run/remote.c)
target_compile_definitions(coordinator PRIVATE _GNU_SOURCE GRADWIRE_VERSION="${PROJECT_VERSION}")
target_link_libraries(coordinator PRIVATE coordinator_run gradwire_options)
set_target_properties(coordinator PROPERTIES OUTPUT_NAME gradwire-coordinator)
install(TARGETS coordinator RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})

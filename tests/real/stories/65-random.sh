# Random migrations, power failures, cut cables, failovers and returns, with an operator who follows only the advice
# Needs: three Dom0s, DRBD 9
# shellcheck shell=bash disable=SC2154
replicated_domu web a
verify_alg=crc32c replicated_domu mail b quorum
random_events "${REAL_SEED:-1}" "${REAL_EVENTS:-60}"
everything_returns
put_in_order a

#!/bin/sh
# The worker of the scenarios in the shell: shell.sh GROUP JOBS_TOPIC RESULTS_TOPIC CONCURRENCY LEASE_SECONDS DIRECTORY
set -eu

export DIRECTORY="$6"
# shellcheck disable=SC2016 # The worker's shell expands these variables, for each job.
exec ledgermq receive "$2" --group "$1" --send-to "$3" --concurrency "$4" --lease "${5}s" --exec '
  read -r kind name
  echo "$name $LEDGERMQ_JOB_ATTEMPT" >> "$DIRECTORY/started"
  case $kind in
    hold) until [ -e "$DIRECTORY/go-$name" ]; do sleep 0.2; done ;;
    fail) echo "no luck with $name" >&2; exit 1 ;;
    never) echo "hopeless $name" >&2; exit 65 ;;
  esac
  printf %s "$name"'

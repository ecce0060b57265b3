#!/bin/sh
# policies.sh sets the default policies of docs/getting-started/cluster-setup.md.
set -e
nsqctl policy set dead-letters --max-bytes=1GiB
nsqctl policy set '*' --max-bytes=1GiB --max-attempts=5 --dead-letter-topic=dead-letters

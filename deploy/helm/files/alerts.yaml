# Prometheus alerts for nsqlookupd and nsqd. See docs/operations/monitoring.md for the setup.
#
# The alerts report the same problems as `nsqctl status` and nsqadmin, with the same thresholds.
# The label "severity" is down (a function is unavailable, or messages are unreachable),
# degraded (the system works partially or with reduced redundancy) or note.
# The label "problem" is the problem's kind in nsqctl's JSON output.
# The annotation "manual" is the section of the manual that explains the problem.
# Job names must start with nsqlookupd and nsqd. Use one pair of jobs per cluster.
# Silences set in nsqctl or nsqadmin do not affect these alerts, except that of a permanently lost nsqd; use Alertmanager.
# A rule with "unless" leaves a consequence to the alert of its cause.
groups:
  - name: nsqlookupd
    rules:
      - alert: NSQNoLookupd
        expr: | # also if service discovery has removed all targets
          max by (job) (up{job=~"nsqlookupd.*"}) == 0
            or (0 * max by (job) (last_over_time(up{job=~"nsqlookupd.*"}[1d])) unless on (job) up)
        for: 1m
        labels: {severity: down, problem: no-lookupd}
        annotations:
          summary: No nsqlookupd responds.
          description: Start an nsqlookupd.
          manual: docs/reference/health-checks.md#no-lookupd

      - alert: NSQMajorityLost
        expr: |
          count by (job) (nsqlookupd_raft_has_leader) < floor(max by (job) (nsqlookupd_raft_voters) / 2) + 1
            and max by (job) (nsqlookupd_raft_has_leader) == 0
        for: 1m
        labels: {severity: down, problem: no-leader}
        annotations:
          summary: The nsqlookupd cluster has lost its quorum.
          description: >-
            Start {{ range query (printf "up{job=%q} == 0" $labels.job) }}{{ .Labels.instance }} {{ end }}again. If their disks are lost,
            run `nsqctl cluster recover` to force a new cluster from a surviving member. Then start the other members with an empty --data-path.
          manual: docs/reference/health-checks.md#no-leader

      - alert: NSQNoLeader
        expr: |
          count by (job) (nsqlookupd_raft_has_leader) >= floor(max by (job) (nsqlookupd_raft_voters) / 2) + 1
            and max by (job) (nsqlookupd_raft_has_leader) == 0
        for: 1m
        labels: {severity: down, problem: no-leader}
        annotations:
          summary: The nsqlookupds have no leader.
          description: >-
            A leader is elected within seconds once the members can reach each other at their --raft-advertise addresses. If it takes longer, check their logs.
          manual: docs/reference/health-checks.md#no-leader

      - alert: NSQLookupdDown
        expr: |
          up{job=~"nsqlookupd.*"} == 0
            and on (job) max by (job) (nsqlookupd_raft_has_leader) == 1
        for: 1m
        labels: {severity: degraded, problem: member-down}
        annotations:
          summary: "1 member of the cluster does not respond: {{ $labels.instance }}."
          description: >-
            Start {{ $labels.instance }} again. To replace a permanently lost member, start a new one with the same --node-id and an empty --data-path. Keep its --initial-cluster if that lists a running member; otherwise use --join instead. If the new member keeps waiting to join, remove the old one with `nsqctl cluster remove`.
          manual: docs/reference/health-checks.md#member-down

      - alert: NSQLookupdLinkBroken # the peer runs if a scraped member has no series for it: that member is the peer
        expr: |
          nsqlookupd_peer_link_broken{kind="unreachable"} == 1
            and on (job, peer) (count by (job, peer) (nsqlookupd_peer_link_broken{kind="unreachable"})
              < on (job) group_left count by (job) (count by (job, instance) (nsqlookupd_peer_link_broken)))
            and on (job) max by (job) (nsqlookupd_raft_has_leader) == 1
        for: 1m
        labels: {severity: degraded, problem: link-broken}
        annotations:
          summary: The link from member {{ $labels.instance }} to member {{ $labels.peer }} is broken. Requests from {{ $labels.instance }} to {{ $labels.peer }} get no response.
          description: >-
            Check the firewall rules and routes between these members. Each member must be able to open connections to the --raft-advertise address of every other member. Check their logs for a refused version or certificate. With TLS, also check that large packets pass.
          manual: docs/reference/health-checks.md#link-broken

      - alert: NSQLookupdLinkStalled
        expr: nsqlookupd_peer_link_broken{kind="stalled"} == 1
        for: 1m
        labels: {severity: degraded, problem: link-broken}
        annotations:
          summary: The link from member {{ $labels.instance }} to member {{ $labels.peer }} is broken. Only small requests from {{ $labels.instance }} reach {{ $labels.peer }}.
          description: >-
            Large packets are lost between these members. Set the MTU of their network interfaces to that of the path, or allow ICMP "fragmentation needed" messages.
          manual: docs/reference/health-checks.md#link-broken

      - alert: NSQNoneMayFail # no scrape fails, but a member is unhealthy or is not a scrape target
        expr: |
          max by (job) (nsqlookupd_raft_failure_tolerance) == 0
            and max by (job) (nsqlookupd_raft_voters) >= 3
            unless on (job) up{job=~"nsqlookupd.*"} == 0
            unless on (job) (nsqlookupd_peer_link_broken == 1
              and on (job, peer) (count by (job, peer) (nsqlookupd_peer_link_broken{kind="unreachable"})
                < on (job) group_left count by (job) (count by (job, instance) (nsqlookupd_peer_link_broken))))
        for: 1m
        labels: {severity: degraded, problem: no-tolerance}
        annotations:
          summary: The cluster is available, but cannot tolerate a member failure.
          description: "Some members are catching up or unhealthy; `nsqctl cluster status` shows which. This usually resolves without intervention."
          manual: docs/reference/health-checks.md#no-tolerance

      - alert: NSQRegistriesDiffer # continues after the diverged member has exited, until it is replaced
        expr: max by (job) (nsqlookupd_registry_mismatches) > 0
        labels: {severity: down, problem: registries-differ}
        annotations:
          summary: The registries of the members differ.
          description: >-
            Run `nsqctl debug bundle` to collect data for a bug report. Start all stopped members with their existing data. The member that a majority contradicts then exits. Let only that member rejoin with an empty --data-path.
          manual: docs/reference/health-checks.md#registries-differ

      - alert: NSQElections
        expr: max by (job) (nsqlookupd_raft_unplanned_elections) >= 5
        labels: {severity: degraded, problem: elections}
        annotations:
          summary: The nsqlookupd cluster has frequent leader elections. {{ $value }} elections in 10m.
          description: "Check for a slow disk, packet loss or CPU starvation. The members' logs show the reason for the elections."
          manual: docs/reference/health-checks.md#elections

      - alert: NSQLookupdSlowDisk
        expr: histogram_quantile(0.99, rate(nsqlookupd_raft_fsync_duration_seconds_bucket[5m])) >= 0.5
        labels: {severity: degraded, problem: slow-disk}
        annotations:
          summary: The disk of member {{ $labels.instance }} is slow. An fsync takes {{ $value | humanizeDuration }} (p99).
          description: Move its --data-path to a dedicated disk, or check which other processes use the disk.
          manual: docs/reference/health-checks.md#slow-disk

      - alert: NSQLookupdDataPathLost
        expr: nsqlookupd_data_path_lost == 1
        labels: {severity: degraded, problem: data-path-lost}
        annotations:
          summary: The --data-path of nsqlookupd {{ $labels.instance }} was deleted or replaced while it was running. All of its data will be lost when it exits.
          description: >-
            Restart it with an empty --data-path while the other members are running; they bring it up to date. If there are no other members, only the registrations of running nsqds are restored.
          manual: docs/reference/health-checks.md#data-path-lost

      - alert: NSQLookupdDiskNearlyFull # less than ten times its data size is free, and less than 1 GiB
        expr: |
          nsqlookupd_disk_free_bytes
            < clamp_max(10 * clamp_min(nsqlookupd_data_path_bytes, 10485760), 1073741824)
        labels: {severity: degraded, problem: little-disk}
        annotations: &little
          summary: The disk of {{ $labels.job }} {{ $labels.instance }} is nearly full. {{ $value | humanize1024 }}B are free.
          description: Free up space on the disk that holds its --data-path.
          manual: docs/reference/health-checks.md#little-disk

  - name: nsqd
    rules:
      # The registry records why an nsqd is missing. These rules attach its records to the nsqd job's targets.
      - record: nsq:registry_member # the leader, or all members while there is none
        expr: |
          nsqlookupd_absent_nsqds and on (job, instance)
            (nsqlookupd_raft_is_leader == on (job) group_left max by (job) (nsqlookupd_raft_is_leader))

      - record: nsq:registry # by the name of the nsqd job
        expr: label_replace(group by (job) (nsq:registry_member), "job", "nsqd$1", "job", "nsqlookupd(.*)")

      - record: nsq:nsqd_address # the latest target of each advertised address
        expr: |
          group by (job, instance, address) (topk by (job, address) (1,
            topk by (job, instance) (1, last_over_time(nsqd_advertised_start_time_seconds[1d]))))

      - record: nsq:address_state # the value is the recorded number of messages
        expr: |
          label_replace(max by (job, address, state) (
            (nsqlookupd_nsqd_state * ignoring (state) group_left nsqlookupd_absent_nsqd_messages or 0 * nsqlookupd_nsqd_state)
              and on (job, instance) nsq:registry_member), "job", "nsqd$1", "job", "nsqlookupd(.*)")

      - record: nsq:nsqd_state # an nsqd that the registry no longer expects has the state left
        expr: |
          nsq:address_state * on (job, address) group_left (instance) nsq:nsqd_address
            or on (job, address) label_replace(nsq:address_state, "instance", "$1", "address", "(.*)")
            or on (job, address) label_replace(0 * nsq:nsqd_address and on (job) nsq:registry, "state", "left", "job", ".*")

      - record: nsq:nsqd_last_messages
        expr: |
          sum by (job, instance) (last_over_time(nsqd_depth_messages[1d])
            + last_over_time(nsqd_in_flight_messages[1d]) + last_over_time(nsqd_deferred_messages[1d]))

      - record: nsq:nsqd_missing # it does not respond, and its absence is not resolved
        expr: |
          group by (job, instance) (
            (nsq:nsqd_state{state=~"disconnected|stranded|awaiting_failover"} unless on (job, instance) up == 1)
              or (up{job=~"nsqd.*"} == 0 unless on (job, instance) nsq:nsqd_state{state=~"left|failed_over|written_off"}))

      - alert: NSQNoNSQD # also if service discovery has removed all targets
        expr: |
          max by (job) (up{job=~"nsqd.*"}) == 0
            or (0 * max by (job) (last_over_time(up{job=~"nsqd.*"}[1d])) unless on (job) up)
        for: 1m
        labels: {severity: down, problem: no-nsqd}
        annotations:
          summary: No nsqd responds. Messages can be neither published nor consumed.
          description: >-
            Restore the nsqds. See the problem reported for each of them.
          manual: docs/reference/health-checks.md#no-nsqd

      - alert: NSQAllDraining
        expr: min by (job) (nsqd_draining) == 1
        for: 1m
        labels: {severity: down, problem: all-draining}
        annotations:
          summary: No nsqd accepts publishes. All responding nsqds are draining.
          description: Start another nsqd, unless the whole deployment is being shut down.
          manual: docs/reference/health-checks.md#all-draining

      - alert: NSQTopicRefusesPublishes # a full dead-letter topic is no outage, because its sources keep their messages
        expr: |
          count by (job, topic) (nsqd_topic_refusing_publishes == 1 unless on (job, instance) nsqd_draining == 1)
            == count by (job, topic) (nsqd_topic_depth_messages unless on (job, instance) nsqd_draining == 1)
            unless on (job, topic) nsqd_policy_dead_letter_topic
        labels: {severity: down, problem: queue-full}
        annotations:
          summary: No nsqd accepts publishes for topic {{ $labels.topic }}.
          description: >-
            A full queue that does not shrink refuses every publish to its topic. Start its consumers, delete the channel if it is unused, or raise the limit with `nsqctl policy update`.
          manual: docs/reference/health-checks.md#queue-full

      - record: nsq:topic_publishers_stuck # other nsqds have room, but receive no publishes
        expr: |
          max by (job, topic) (nsqd_topic_publishes_failing == 1 unless on (job, instance) nsqd_draining == 1)
            and on (job, topic) (nsqd_topic_refusing_publishes == 0 unless on (job, instance) nsqd_draining == 1)
            unless on (job, topic) (nsqd_topic_messages_total > 0
              unless nsqd_topic_messages_total == nsqd_topic_messages_total offset 1m
              unless nsqd_topic_refusing_publishes == 1)
            unless on (job, topic) nsqd_policy_dead_letter_topic

      - alert: NSQTopicRefusesPublishes
        expr: nsq:topic_publishers_stuck
        labels: {severity: down, problem: queue-full, cause: publishers}
        annotations:
          summary: All publishes to topic {{ $labels.topic }} fail.
          description: >-
            The publishers keep using an nsqd whose queue is full, for example through a proxy. Start its consumers, delete the channel if it is unused, or raise the limit with `nsqctl policy update`.
          manual: docs/reference/health-checks.md#queue-full

      - alert: NSQDGone # the last condition covers removed targets if no scraped nsqlookupd records absences
        expr: |
          (max by (job, instance) (nsq:nsqd_state{state="stranded"}) > 0
            or (nsq:nsqd_last_messages > 0 unless on (job, instance) nsq:nsqd_state{state!~"disconnected|stranded"})
            or max by (job, instance) (nsq:nsqd_state{state="stranded"}))
            and nsq:nsqd_missing
          or (nsq:nsqd_last_messages > 0
            unless on (job, instance) (up or last_over_time(nsqd_draining[1d]) == 1 or last_over_time(nsqd_copies_complete[1d]) == 1)
            unless on (job) last_over_time(nsq:registry[1d]))
        for: 1m
        labels: {severity: down, problem: nsqd-gone}
        annotations:
          summary: nsqd {{ $labels.instance }} is down and holds undelivered messages. {{ with $value }}{{ . }}{{ else }}Its{{ end }} messages (as last reported) cannot be delivered until it restarts with the same --data-path.{{ with query (printf "last_over_time(nsqd_crash_loses_messages{job=%q,instance=%q}[1d]) == 1" $labels.job $labels.instance) }} If it was killed, messages that were only in memory are lost.{{ end }}
          description: Start it again to deliver its messages. If it is permanently lost, silence this problem in nsqadmin or with `nsqctl silence`.
          manual: docs/reference/health-checks.md#nsqd-gone

      - alert: NSQDMessagesLost # a new nsqd at the same address does not end it
        expr: |
          label_replace(label_replace(
            max by (job, address) (nsqlookupd_unrecovered_nsqds and on (job, instance) nsq:registry_member),
            "job", "nsqd$1", "job", "nsqlookupd(.*)"), "instance", "$1", "address", "(.*)")
        for: 1m
        labels: {severity: degraded, problem: messages-lost}
        annotations:
          summary: Messages of nsqd {{ $labels.instance }} may be lost.
          description: If its previous data directory or that of its replica still exists, start an nsqd with that --data-path. Otherwise, acknowledge the loss with `nsqctl silence --for=0`, or in nsqadmin with a silence that never expires.
          manual: docs/reference/health-checks.md#messages-lost

      - alert: NSQDSilent # it is not known to hold messages, or its replica has them
        expr: |
          ((up == 0 and on (job, instance) nsq:nsqd_missing) or on (job, instance) nsq:nsqd_missing)
            unless on (job, instance) nsq:nsqd_state{state=~"registered|stranded"}
            unless on (job, instance) (nsq:nsqd_last_messages > 0 unless on (job, instance) nsq:nsqd_state{state!="disconnected"})
            unless on (job, instance) (nsq:nsqd_state{state=~"replicated|awaiting_failover"} and on (job) nsqd_copies_orphaned_messages > 0)
        for: 1m
        labels: {severity: degraded, problem: nsqd-silent}
        annotations: &silent
          summary: nsqd {{ $labels.instance }} does not respond.
          description: Check its process and its log.
          manual: docs/reference/health-checks.md#nsqd-silent

      - alert: NSQDSilent # clients are still directed to it, and no replica has its messages
        expr: up == 0 and on (job, instance) nsq:nsqd_state{state="registered"}
        for: 1m
        labels: {severity: down, problem: nsqd-silent}
        annotations: *silent

      - alert: NSQDSilent
        expr: up{job=~"nsqd.*"} == 0 unless on (job, instance) nsq:nsqd_missing
        for: 1m
        labels: {severity: note, problem: nsqd-silent}
        annotations:
          summary: nsqd {{ $labels.instance }} has left the cluster, and no messages wait for it.
          description: Start it again, or remove its scrape target.
          manual: docs/reference/health-checks.md#nsqd-silent

      - alert: NSQDIll
        expr: nsqd_healthy == 0 unless nsqd_disk_free_bytes < 107374182.4 unless nsqd_disk_hung_seconds > 0
        labels: {severity: down, problem: nsqd-ill}
        annotations:
          summary: nsqd {{ $labels.instance }} is unhealthy.
          description: The usual cause is a failed write to its --data-path. Check its disk and its log.
          manual: docs/reference/health-checks.md#nsqd-ill

      - alert: NSQDDiskHung # a brief stall needs no operator
        expr: nsqd_disk_hung_seconds > 0 and nsqd_healthy == 0
        for: 1m
        labels: {severity: down, problem: disk-hung}
        annotations: &hung
          summary: The disk of nsqd {{ $labels.instance }} hangs.
          description: Check the volume of its --data-path and the kernel log. nsqd continues when the disk responds; a restart does not help.
          manual: docs/reference/health-checks.md#disk-hung

      - alert: NSQDDiskHung # it still serves from memory
        expr: nsqd_disk_hung_seconds > 0 and nsqd_healthy == 1
        for: 1m
        labels: {severity: degraded, problem: disk-hung}
        annotations: *hung

      - alert: NSQDRefusesAllPublishes # also when a proxy sends it no more publishes; a new replica is found sooner
        expr: nsqd_publish_ready == 0 unless nsqd_draining == 1 unless nsqd_healthy == 0
        for: 30s
        labels: {severity: down, problem: publishes-refused, reason: not_replicated, cause: not-ready}
        annotations:
          summary: nsqd {{ $labels.instance }} is refusing publishes. It runs with --copies-required=2, and no replica has all of its messages.
          description: Run `nsqctl nsqd replication` to see why it has no replica in sync. A replica must be another nsqraft nsqd that is reachable and has disk space. To publish while a replica is down, run a third nsqd, or set --copies-required=1, with which the loss of one host can lose messages.
          manual: docs/reference/health-checks.md#publishes-refused

      - alert: NSQDRefusesAllPublishes
        expr: |
          nsqd_publishes_failing == 2
            unless (nsqd_publishes_failing{reason="not_replicated"} and on (job, instance) nsqd_publish_ready == 0)
            unless on (job, instance) (nsqd_disk_hung_seconds > 0 and nsqd_healthy == 0)
            unless (nsqd_publishes_failing{reason="write_failed"} and on (job, instance) (nsqd_healthy == 0 or nsqd_disk_free_bytes < 107374182.4))
        labels: {severity: down, problem: publishes-refused}
        annotations:
          summary: nsqd {{ $labels.instance }} is refusing publishes.
          description: >-
            The label reason gives the cause; nsqctl status names the producer and the topic.
          manual: docs/reference/health-checks.md#publishes-refused

      - alert: NSQDRefusesPublishes
        expr: |
          nsqd_publishes_failing == 1
            unless on (job, instance) (nsqd_disk_hung_seconds > 0 and nsqd_healthy == 0)
            unless (nsqd_publishes_failing{reason="write_failed"} and on (job, instance) (nsqd_healthy == 0 or nsqd_disk_free_bytes < 107374182.4))
        labels: {severity: degraded, problem: publishes-refused}
        annotations:
          summary: nsqd {{ $labels.instance }} is refusing publishes.
          description: >-
            The label reason gives the cause; nsqctl status names the producer and the topic.
          manual: docs/reference/health-checks.md#publishes-refused

      - alert: NSQDAuthFails
        expr: nsqd_auth_failing == 1
        labels: {severity: degraded, problem: auth-fails}
        annotations:
          summary: Clients of nsqd {{ $labels.instance }} fail to authenticate.
          description: >-
            The label reason gives the cause; nsqctl status names the client.
          manual: docs/reference/health-checks.md#auth-fails

      - alert: NSQDCrashLoop # scrapes fail while it restarts
        expr: max_over_time(nsqd_crash_loop[2m]) == 1
        labels: {severity: degraded, problem: nsqd-crashes}
        annotations:
          summary: nsqd {{ $labels.instance }} keeps crashing.
          description: >-
            Check its log, and check whether a memory limit or a liveness probe kills it.
          manual: docs/reference/health-checks.md#nsqd-crashes

      - alert: NSQDDamagedMessages # increase() would miss the messages that were counted before the first scrape
        expr: |
          nsqd_damaged_messages_total > 0
            unless (changes(nsqd_damaged_messages_total[24h]) == 0 and nsqd_damaged_messages_total offset 24h)
        labels: {severity: degraded, problem: messages-damaged}
        annotations:
          summary: nsqd {{ $labels.instance }} has skipped damaged messages.
          description: >-
            Check its disk, and that no other program changes its --data-path. Its log names the files. Publish the lost messages again.
          manual: docs/reference/health-checks.md#messages-damaged

      - alert: NSQDBadFiles
        expr: nsqd_bad_files > 0
        labels: {severity: note, problem: bad-files}
        annotations:
          summary: nsqd {{ $labels.instance }} keeps unreadable data in .bad files.
          description: >-
            Inspect the files named *.bad in its --data-path, and then delete them. nsqd does not need them.
          manual: docs/reference/health-checks.md#bad-files

      - alert: NSQDNotListed
        expr: nsqd_listed == 0
        for: 1m
        labels: {severity: degraded, problem: unregistered}
        annotations:
          summary: nsqd {{ $labels.instance }} is running, but is not registered with any nsqlookupd. Consumers cannot discover it.
          description: Check its log, and check that its --lookupd-tcp-address lists members of the cluster.
          manual: docs/reference/health-checks.md#unregistered

      - alert: NSQDConnectionsFull
        expr: nsqd_connections_full == 1
        labels: {severity: degraded, problem: nsqd-full}
        annotations:
          summary: nsqd {{ $labels.instance }} has reached its connection limit.
          description: Raise its --max-connections and its open file limit, or find the clients that open so many connections.
          manual: docs/reference/health-checks.md#nsqd-full

      - alert: NSQDNoCopies # replication needs time to catch up after a start or the loss of the replica
        expr: |
          nsqd_copies_complete == 0 unless nsqd_healthy == 0
            unless on (job) (nsq:nsqd_missing and on (job) sum by (job) (up) == 1)
        for: 5m
        labels: {severity: degraded, problem: no-copies}
        annotations:
          summary: nsqd {{ $labels.instance }} has messages that are not replicated. It runs with --copies=2, but no replica has all of its messages.
          description: Start an nsqd on another host to act as the replica. If one is already running, check the log of the primary.
          manual: docs/reference/health-checks.md#no-copies

      - alert: NSQDOrphanedCopy # a restart of the primary, or the default failover delay, ends sooner
        expr: nsqd_copies_orphaned_messages > 0 unless nsqd_copies_orphaned_messages == nsqd_copies_orphaned_after_stop_messages
        for: 2m
        labels: {severity: down, problem: copies-left}
        annotations:
          summary: nsqd {{ $labels.instance }} stores messages of a primary that is not working.
          description: Start or repair the primary. If it is permanently lost, run `nsqctl nsqd failover` with its address; `nsqctl nsqd replication` lists it.
          manual: docs/reference/health-checks.md#copies-left

      - alert: NSQDStopped # a reboot pages nobody until --takeover-after-stop has passed
        expr: |
          nsq:nsqd_missing and on (job, instance) nsq:nsqd_state{state=~"replicated|awaiting_failover"}
            and on (job) nsqd_copies_orphaned_after_stop_messages > 0
        for: 1m
        labels: {severity: degraded, problem: nsqd-gone}
        annotations:
          summary: nsqd {{ $labels.instance }} is down, and its messages have not failed over yet.
          description: Start it again. If it is permanently lost, run `nsqctl nsqd failover` with its address to make the replica deliver its messages.
          manual: docs/reference/health-checks.md#nsqd-gone

      - alert: NSQDFailoverUnfinished # with a short --takeover-after-stop, a backlog without consumers waits for its primary
        expr: nsqd_copies_importing_messages > 0 unless nsqd_copies_importing_messages == nsqd_copies_importing_after_stop_messages
        for: 5m
        labels: {severity: down, problem: failover-unfinished}
        annotations:
          summary: nsqd {{ $labels.instance }} has not finished a failover.
          description: Keep the primary's disk until the failover ends. If it waits for disk space, start consumers or free space on the replica; it then continues automatically.
          manual: docs/reference/health-checks.md#failover-unfinished

      - alert: NSQDDiskNearlyFull
        expr: nsqd_disk_free_bytes < 1073741824 >= 107374182.4
        labels: {severity: degraded, problem: little-disk}
        annotations: *little

      - alert: NSQDDiskFull
        expr: nsqd_disk_free_bytes < 107374182.4
        labels: {severity: down, problem: little-disk}
        annotations: *little

      - alert: NSQDDiskFills # full within 12 hours
        expr: nsqd_disk_free_bytes >= 1073741824 < 43200 * nsqd_disk_growth_bytes_per_second
        labels: {severity: degraded, problem: disk-fills}
        annotations:
          summary: The queues of nsqd {{ $labels.instance }} are filling its disk.
          description: Let consumers reduce the backlog, or add disk space.
          manual: docs/reference/health-checks.md#disk-fills

  - name: nsq-channels
    rules:
      - record: nsq:nsqd_left_to_replica # its queues still list the messages, and NSQDDiskHung reports it
        expr: nsqd_disk_hung_seconds > 0 and nsqd_healthy == 0 and nsqd_copies_complete == 0

      - record: nsq:channel_not_ready
        expr: nsqd_channel_problem{kind="not-ready"} unless on (job, instance) nsq:nsqd_left_to_replica

      - record: nsq:channel_waiting_messages # a topic keeps the messages of a channel that was copied from the registry
        expr: |
          nsqd_channel_depth_messages + ignoring (channel) group_left nsqd_topic_depth_messages * (1 - nsqd_topic_paused)
            unless on (job, instance) nsq:nsqd_left_to_replica

      - alert: NSQTopicWithoutChannel
        expr: |
          sum by (job, topic) (nsqd_topic_depth_messages) > 0
            unless on (job, topic) (nsqd_channel_depth_messages or nsqd_topic_paused == 1 or nsqd_policy_dead_letter_topic)
        for: 2m
        labels: {severity: degraded, problem: no-channel}
        annotations:
          summary: Topic {{ $labels.topic }} has messages and no channel. {{ $value }} messages are queued.
          description: Start a consumer; subscribing creates its channel. You can also create a channel first, which keeps the messages until a consumer subscribes.
          manual: docs/reference/health-checks.md#no-channel

      - alert: NSQChannelWithoutConsumer
        expr: |
          sum by (job, topic, channel) (nsq:channel_waiting_messages) > 0
            and sum by (job, topic, channel) (nsqd_channel_consumers) == 0
            and on (job, topic, channel) (nsqd_channel_consumers unless on (job, instance, topic, channel) nsqd_channel_condition{kind="wait-accepted"})
            unless on (job, topic, channel) nsqd_policy_problem{kind="queue-full"} == 1
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|time-outs"}
            unless on (job, topic) nsqd_policy_dead_letter_topic
            unless max by (job, topic, channel) (nsqd_channel_paused) == 1
        for: 2m
        labels: {severity: degraded, problem: no-consumer}
        annotations:
          summary: Channel {{ $labels.topic }} / {{ $labels.channel }} has messages and no consumer. {{ $value }} messages queued.
          description: "Start a consumer, or delete the channel if it is unused: it stores a copy of every message published to the topic."
          manual: docs/reference/health-checks.md#no-consumer

      - alert: NSQConsumersElsewhere
        expr: |
          nsq:channel_waiting_messages > 0
            and nsqd_channel_consumers == 0
            and on (job, topic, channel) sum by (job, topic, channel) (nsqd_channel_consumers) > 0
            unless nsqd_channel_paused == 1
            unless on (job, topic, channel) nsqd_channel_problem{kind="time-outs"}
        for: 2m
        labels: {severity: degraded, problem: consumers-elsewhere}
        annotations:
          summary: Channel {{ $labels.topic }} / {{ $labels.channel }} has no consumer on nsqd {{ $labels.instance }}. {{ $value }} messages are queued.
          description: >-
            The consumers should have discovered this nsqd by now. Configure them with the nsqlookupds that list it, instead of fixed nsqd addresses or other nsqlookupds. Check that they can reach it at its --broadcast-address.
          manual: docs/reference/health-checks.md#consumers-elsewhere

      # nsqd applies the same rule as nsqctl to its own measurements, and exports the result.
      # If the nsqds of a channel differ, a cause precedes its effects.
      - alert: NSQConsumersCrash
        expr: max by (job, topic, channel) (nsqd_channel_problem{kind="consumers-crash"})
        labels: {severity: degraded, problem: consumers-crash}
        annotations:
          summary: The consumers of channel {{ $labels.topic }} / {{ $labels.channel }} keep disconnecting.
          description: >-
            The consumers are probably in a crash loop. Check their logs; one of the queued messages may cause the crash.
          manual: docs/reference/health-checks.md#consumers-crash

      - alert: NSQChannelStuck
        expr: |
          max by (job, topic, channel) (nsqd_channel_problem{kind="stuck"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs|high-loss|poison"}
        labels: {severity: degraded, problem: stuck}
        annotations:
          summary: The consumers of channel {{ $labels.topic }} / {{ $labels.channel }} are not finishing any messages.
          description: >-
            This is normal if each message takes this long to process. Otherwise, check whether the consumers are hung.
          manual: docs/reference/health-checks.md#stuck

      - alert: NSQConsumersFail
        expr: |
          max by (job, topic, channel) (nsqd_channel_problem{kind="consumers-fail"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash"}
        labels: {severity: degraded, problem: consumers-fail}
        annotations:
          summary: The consumers of channel {{ $labels.topic }} / {{ $labels.channel }} are failing.
          description: >-
            Check the consumers' logs for the cause; adding consumers does not help. By default, client libraries discard a message after 5 attempts. To keep such messages, set a policy with --max-attempts and --dead-letter-topic. The limit in the client (MaxAttempts, max_tries) must not be lower.
          manual: docs/reference/health-checks.md#consumers-fail

      - alert: NSQTimeouts
        expr: |
          max by (job, topic, channel) (nsqd_channel_problem{kind="time-outs"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail"}
        labels: {severity: degraded, problem: time-outs}
        annotations:
          summary: Messages of channel {{ $labels.topic }} / {{ $labels.channel }} are timing out.
          description: >-
            The consumers are hung, or take longer than their message timeout. Check their logs. For slow messages, send TOUCH or raise msg_timeout.
          manual: docs/reference/health-checks.md#time-outs

      - alert: NSQConsumersTakeNothing
        expr: |
          max by (job, topic, channel) (nsq:channel_not_ready)
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs|high-loss|poison|stuck"}
            unless (count by (job, topic, channel) (nsqd_channel_consumers) > 1
              and on (job, topic, channel) nsqd_channel_condition{kind="receiving"})
        for: 2m
        labels: {severity: degraded, problem: not-ready}
        annotations:
          summary: The consumers of channel {{ $labels.topic }} / {{ $labels.channel }} are not ready to receive messages.
          description: >-
            The consumers are probably backing off after failures, or are blocked on a dependency. Check their logs.
          manual: docs/reference/health-checks.md#not-ready

      - alert: NSQConsumersTakeNothing
        expr: |
          max by (job, topic, channel) (nsqd_channel_condition{kind="starved"})
            and (count by (job, topic, channel) (nsqd_channel_consumers) > 1
              and on (job, topic, channel) nsqd_channel_condition{kind="receiving"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs|high-loss|poison|stuck"}
        labels: {severity: degraded, problem: not-ready, cause: max-in-flight}
        annotations: &rotating
          summary: The consumers of channel {{ $labels.topic }} / {{ $labels.channel }} receive from only some of its nsqds at a time.
          description: >-
            Raise the max-in-flight setting of each consumer to at least the number of nsqds. The default of go-nsq and pynsq is 1.
          manual: docs/reference/health-checks.md#not-ready

      - alert: NSQConsumersTakeNothing
        expr: |
          max by (job, topic, channel) (nsq:channel_not_ready)
            and (count by (job, topic, channel) (nsqd_channel_consumers) > 1
              and on (job, topic, channel) nsqd_channel_condition{kind="receiving"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs|high-loss|poison|stuck|grows|delayed"}
            unless on (job, topic, channel) nsqd_channel_condition{kind="starved"}
        for: 2m
        labels: {severity: note, problem: not-ready, cause: max-in-flight}
        annotations: *rotating

      - alert: NSQPoisonMessages
        expr: |
          max by (job, topic, channel) (nsqd_channel_problem{kind="poison"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs|high-loss"}
        labels: {severity: degraded, problem: poison}
        annotations:
          summary: Channel {{ $labels.topic }} / {{ $labels.channel }} has messages that fail repeatedly.
          description: >-
            Inspect the messages with the most attempts, then fix the consumer or move them to another topic. To move them automatically, set a policy with --max-attempts and --dead-letter-topic.
          manual: docs/reference/health-checks.md#poison

      - alert: NSQChannelHighLoss
        expr: |
          max by (job, topic, channel) (nsqd_channel_problem{kind="high-loss"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs"}
            unless on (job, topic, channel) nsqd_channel_condition{kind="dead-lettering"}
        labels: {severity: degraded, problem: high-loss}
        annotations:
          summary: A policy removes too many messages of channel {{ $labels.topic }} / {{ $labels.channel }}.
          description: >-
            The consumers fail, or finish messages too slowly for the policy's limits. Check their logs. If this loss is intended, declare it with `nsqctl policy update --loss-limit`.
          manual: docs/reference/health-checks.md#high-loss

      - alert: NSQChannelHighLoss
        expr: |
          max by (job, topic, channel, dead_letter_topic) (nsqd_channel_condition{kind="dead-lettering"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs"}
        labels: {severity: degraded, problem: high-loss, cause: consumers}
        annotations:
          summary: The consumers of channel {{ $labels.topic }} / {{ $labels.channel }} are failing, and its messages move to topic {{ $labels.dead_letter_topic }}.
          description: >-
            Check the consumers' logs for the cause. After the fix, return the messages with `nsqctl redrive`. A redrive requires an address within nsqd's --allow-config-from-cidr and, with --auth-file, the role admin.
          manual: docs/reference/health-checks.md#high-loss

      - alert: NSQChannelDelayed
        expr: |
          max by (job, topic, channel) (nsqd_channel_problem{kind="delayed"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs|high-loss|poison|stuck|grows"}
            unless on (job, topic, channel) nsqd_channel_condition{kind="starved"}
        labels: {severity: degraded, problem: delayed}
        annotations:
          summary: Messages of channel {{ $labels.topic }} / {{ $labels.channel }} are delayed.
          description: >-
            If messages are queued, add consumers. If they are deferred or in flight, check the consumers' logs for messages that keep failing. If this delay is acceptable, raise the limit with `nsqctl policy update --delay-limit`.
          manual: docs/reference/health-checks.md#delayed

      - alert: NSQChannelGrows # the delay exceeds its limit, and sustained growth is the cause
        expr: |
          max by (job, topic, channel) (nsqd_channel_problem{kind="grows"})
            unless on (job, topic, channel) nsqd_channel_problem{kind=~"consumers-crash|consumers-fail|time-outs|high-loss|poison|stuck"}
            unless on (job, topic, channel) nsqd_channel_condition{kind="starved"}
        labels: {severity: degraded, problem: grows}
        annotations:
          summary: Channel {{ $labels.topic }} / {{ $labels.channel }} has a growing backlog.
          description: >-
            Messages are published faster than the consumers finish them. Add consumers, or raise their max-in-flight setting.
          manual: docs/reference/health-checks.md#grows

      - alert: NSQTopicPaused
        expr: | # the second condition is for versions that do not report the age of a pause
          max by (job, topic) (nsqd_topic_paused_seconds > 3600
            or (nsqd_topic_paused == 1 and min_over_time(nsqd_topic_paused[1h]) == 1 and nsqd_topic_paused offset 1h == 1))
        labels: {severity: degraded, problem: topic-paused}
        annotations:
          summary: Topic {{ $labels.topic }} is paused. It has been paused for over an hour.
          description: If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl topic unpause`.
          manual: docs/reference/health-checks.md#topic-paused

      - alert: NSQChannelPaused
        expr: | # the second condition is for versions that do not report the age of a pause
          max by (job, topic, channel) (nsqd_channel_paused_seconds > 3600
            or (nsqd_channel_paused == 1 and min_over_time(nsqd_channel_paused[1h]) == 1 and nsqd_channel_paused offset 1h == 1))
        labels: {severity: degraded, problem: paused}
        annotations:
          summary: Channel {{ $labels.topic }} / {{ $labels.channel }} is paused. Its consumers have received no messages for over an hour.
          description: If the pause is no longer needed, unpause it in nsqadmin or with `nsqctl channel unpause`.
          manual: docs/reference/health-checks.md#paused

  - name: nsq-policies # the label channel is absent for a topic's own queue
    rules:
      - alert: NSQQueueFull # unless NSQTopicRefusesPublishes fires
        expr: |
          max by (job, topic, channel) (nsqd_policy_problem{kind="queue-full"} == 1)
          unless on (job, topic) nsq:topic_publishers_stuck
          unless on (job, topic) (
            count by (job, topic) (nsqd_topic_refusing_publishes == 1 unless on (job, instance) nsqd_draining == 1)
              == count by (job, topic) (nsqd_topic_depth_messages unless on (job, instance) nsqd_draining == 1)
              unless on (job, topic) nsqd_policy_dead_letter_topic)
        labels: {severity: degraded, problem: queue-full}
        annotations:
          summary: '{{ with index $labels "channel" }}Channel {{ $labels.topic }} / {{ . }}{{ else }}Topic {{ $labels.topic }}{{ end }} is rejecting publishes.'
          description: >-
            While it is full, no channel of the topic receives new messages from that nsqd. Start or add consumers, or raise the limit with `nsqctl policy update`.
          manual: docs/reference/health-checks.md#queue-full

      - alert: NSQPublishExceedsLimit
        expr: max by (job, topic, channel) (nsqd_policy_problem{kind="exceeds-limit"}) == 1
        labels: {severity: degraded, problem: exceeds-limit}
        annotations:
          summary: 'Publishes are larger than the size limit of {{ with index $labels "channel" }}channel {{ $labels.topic }} / {{ . }}{{ else }}topic {{ $labels.topic }}{{ end }}.'
          description: >-
            Retrying does not help. Publish smaller messages or batches, or raise the limit with `nsqctl policy update`.
          manual: docs/reference/health-checks.md#exceeds-limit

      - alert: NSQDeadLettersBlocked
        expr: max by (job, topic, channel) (nsqd_policy_dead_letter_blocked) == 1
        labels: {severity: degraded, problem: dead-letters-blocked}
        annotations:
          summary: 'The dead-letter topic of {{ with index $labels "channel" }}channel {{ $labels.topic }} / {{ . }}{{ else }}topic {{ $labels.topic }}{{ end }} accepts no messages.'
          description: >-
            No message is lost. Consume or redrive the dead letters, raise the dead-letter topic's limit, or free up disk space. A redrive requires an address within nsqd's --allow-config-from-cidr and, with --auth-file, the role admin.
          manual: docs/reference/health-checks.md#dead-letters-blocked

      - alert: NSQPoliciesNotEnforced # matches the jobs by their suffix; versions without policies lack the metric
        expr: |
          label_replace(nsqd_policy_revision > 0, "suffix", "$1", "job", "nsqd(.*)")
            < on (suffix) group_left max by (suffix) (label_replace(nsqlookupd_policy_revision, "suffix", "$1", "job", "nsqlookupd(.*)"))
          or (label_replace(nsqd_healthy unless nsqd_policy_revision > 0, "suffix", "$1", "job", "nsqd(.*)")
            and on (suffix) label_replace(nsqlookupd_policies > 0, "suffix", "$1", "job", "nsqlookupd(.*)"))
        for: 2m
        labels: {severity: degraded, problem: policies-not-enforced}
        annotations:
          summary: nsqd {{ $labels.instance }} does not enforce the current policies.
          description: >-
            Until it does, size limits, expiry and dead letters may not apply to its queues. It needs a version that supports policies, and a connection to the cluster. With an auth server or roles, it also needs secured nsqlookupds or --lookupd-trust-unauthenticated.
          manual: docs/reference/health-checks.md#policies-not-enforced

      - alert: NSQDeadLetters # in the topic, or in a channel without consumers
        expr: |
          ((sum by (job, topic) (nsqd_topic_depth_messages) > 0 unless sum by (job, topic) (nsqd_channel_consumers) > 0)
            or max by (job, topic) (sum by (job, topic, channel) (nsqd_channel_depth_messages) > 0
              and sum by (job, topic, channel) (nsqd_channel_consumers) == 0))
            and on (job, topic) nsqd_policy_dead_letter_topic
            unless on (job, topic) nsqd_topic_paused == 1
        labels: {severity: note, problem: dead-letters}
        annotations:
          summary: Topic {{ $labels.topic }} holds dead letters.
          description: >-
            Inspect them with `nsqctl dead-letter ls`. Fix the cause, then return them to their channels with `nsqctl redrive`, or discard them with `nsqctl dead-letter delete`. A redrive requires an address within nsqd's --allow-config-from-cidr and, with --auth-file, the role admin.
          manual: docs/reference/health-checks.md#dead-letters

      - alert: NSQPolicyRemovals
        expr: |
          max by (job, topic, channel) (nsqd_policy_problem{kind="policy-removals"}) == 1
            unless on (job, topic, channel) nsqd_channel_problem{kind="high-loss"}
        labels: {severity: note, problem: policy-removals}
        annotations:
          summary: 'A policy has removed or rejected messages of {{ with index $labels "channel" }}channel {{ $labels.topic }} / {{ . }}{{ else }}topic {{ $labels.topic }}{{ end }}.'
          description: No action is needed if this is intended. Otherwise, check the consumers or change the policy.
          manual: docs/reference/health-checks.md#policy-removals

  - name: nsq-certificates
    rules:
      - alert: NSQCertificateExpiresSoon # within 30 days
        expr: |
          {__name__=~"nsq(d|lookupd|admin)_certificate_expiry_timestamp_seconds"} - time() < 30 * 86400 >= 7 * 86400
        labels: {severity: note, problem: certificate}
        annotations: &expires
          summary: A certificate of {{ $labels.job }} {{ $labels.instance }} expires soon.
          description: Replace the certificate, for example with one from `nsqctl tls issue`. Then send SIGHUP to the daemon to reload it.
          manual: docs/reference/health-checks.md#certificate

      - alert: NSQCertificateExpires # within 7 days
        expr: |
          {__name__=~"nsq(d|lookupd|admin)_certificate_expiry_timestamp_seconds"} - time() < 7 * 86400 > 0
        labels: {severity: degraded, problem: certificate}
        annotations: *expires

      - alert: NSQCertificateExpired
        expr: |
          {__name__=~"nsq(d|lookupd|admin)_certificate_expiry_timestamp_seconds"} - time() <= 0
        labels: {severity: down, problem: certificate}
        annotations:
          summary: A certificate of {{ $labels.job }} {{ $labels.instance }} has expired.
          description: Replace the certificate, for example with one from `nsqctl tls issue`. Then send SIGHUP to the daemon to reload it.
          manual: docs/reference/health-checks.md#certificate

  - name: nsq-clients # only verified names have these series, so unidentified clients cause no alert
    rules:
      - alert: NSQClientRefused
        expr: |
          max by (job, client, reason) ({__name__=~"nsq(d|lookupd)_client_refused", reason=~"expired|not_yet_valid|ca_removed"}) == 1
        labels: {severity: down, problem: client-refused}
        annotations:
          summary: Client {{ $labels.client }} cannot connect with its certificate.
          description: Issue a new certificate with the same name, for example with `nsqctl tls issue`. Install it, then restart the application and reload its proxy.
          manual: docs/reference/health-checks.md#client-refused

      - alert: NSQClientRevoked
        expr: |
          max by (job, client) ({__name__=~"nsq(d|lookupd)_client_refused", reason="revoked"}) == 1
        labels: {severity: degraded, problem: client-revoked}
        annotations:
          summary: Client {{ $labels.client }} keeps presenting a revoked certificate.
          description: If the client is still trusted, issue and install a new certificate. Otherwise, stop it or block its address.
          manual: docs/reference/health-checks.md#client-revoked

      - alert: NSQClientDenied
        expr: |
          max by (job, client, reason) (nsqd_client_refused{reason=~"publish_denied|unknown_token"}) == 1
        labels: {severity: down, problem: client-denied}
        annotations: &denied
          summary: Client {{ $labels.client }} is denied access to a topic.
          description: Give the client the role and the topic in the --auth-file of every nsqd, or correct the application's topic or credentials.
          manual: docs/reference/health-checks.md#client-denied

      - alert: NSQClientDenied # its messages stay queued
        expr: |
          max by (job, client, reason) (nsqd_client_refused{reason="subscribe_denied"}) == 1
            unless on (job, client) nsqd_client_refused{reason=~"publish_denied|unknown_token"} == 1
        labels: {severity: degraded, problem: client-denied}
        annotations: *denied

      - record: nsq:client_certificate_expiry # after a renewal, a client may connect to another daemon
        expr: |
          (min by (job, client) ({__name__=~"nsq(d|lookupd)_client_certificate_expiry_timestamp_seconds", certificate="in_use"})
            or max by (job, client) ({__name__=~"nsq(d|lookupd)_client_certificate_expiry_timestamp_seconds", certificate="newest"}))
            unless on (job, client) {__name__=~"nsq(d|lookupd)_client_refused", reason="expired"} == 1

      - alert: NSQClientCertificateExpiresSoon # within 30 days
        expr: nsq:client_certificate_expiry - time() < 30 * 86400 >= 7 * 86400
        labels: {severity: note, problem: client-certificate}
        annotations: &renew
          summary: The certificate of client {{ $labels.client }} needs renewal.
          description: Issue a new certificate with the same name, for example with `nsqctl tls issue`. Install it, then restart the application and reload its proxy.
          manual: docs/reference/health-checks.md#client-certificate

      - alert: NSQClientCertificateExpires # within 7 days, or expired on an open connection
        expr: nsq:client_certificate_expiry - time() < 7 * 86400
        labels: {severity: degraded, problem: client-certificate}
        annotations: *renew

  - name: nsq-reloads
    rules:
      - alert: NSQReloadFailed # a certificate and its key are replaced one after the other
        expr: |
          {__name__=~"nsq(d|lookupd|admin)_unapplied_file", reason!="restart"} == 1
        for: 1m
        labels: {severity: degraded, problem: reload-failed}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.instance }} could not reload {{ $labels.file }}. The previous content remains in use. Cause: {{ $labels.reason }}."
          description: >-
            Correct the file and send the daemon SIGHUP. Restart it only to apply a change that requires a restart, because an invalid file prevents the start.
          manual: docs/reference/health-checks.md#reload-failed

      - alert: NSQRestartRequired
        expr: |
          {__name__=~"nsq(d|lookupd|admin)_unapplied_file", reason="restart"} == 1
        labels: {severity: note, problem: restart-required}
        annotations:
          summary: "{{ $labels.job }} {{ $labels.instance }} needs a restart to apply {{ $labels.file }}."
          description: A reload applies only log_level. Restart the daemon, or undo the change and send it SIGHUP.
          manual: docs/reference/health-checks.md#restart-required

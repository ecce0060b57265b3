# A cluster of three nsqlookupds, two nsqds and nsqadmin on one host, for evaluation and as
# a template. To use three hosts, run one nsqlookupd on each, and set --raft-advertise and
# --initial-cluster to addresses that the other hosts can reach. Run an nsqd on each host
# that has publishers.
#
#   cd deploy/compose && docker compose up -d
#   curl -d hello 'http://127.0.0.1:4151/pub?topic=greetings'
#   curl 'http://127.0.0.1:4161/lookup?topic=greetings'
#   nsqctl status
#
# The first run builds the image, which takes minutes. deploy/docker/build.sh is faster,
# because it uses the local Go toolchain. nsqadmin is at http://127.0.0.1:4171. It has no
# authentication, so the ports are published only on this host's loopback address.
#
# Each daemon advertises its service name and listens on its published port. Consumers in
# the Compose network query nsqlookupd1:4161, nsqlookupd2:4261 and nsqlookupd3:4361, with a
# lookup interval of 2 s and a timeout of 1 s. The lookups return nsqd1:4150 or nsqd2:4250.
# Consumers on this host get the same names and must resolve them:
#
#   echo 127.0.0.1 nsqlookupd1 nsqlookupd2 nsqlookupd3 nsqd1 nsqd2 | sudo tee -a /etc/hosts
#
# nsqctl does not need this entry.
x-any: &any
  image: ${NSQRAFT_IMAGE}
  pull_policy: never
  restart: unless-stopped
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  environment: # for nsqctl under docker exec
    NSQ_LOOKUPD_HTTP_ADDRESSES: nsqlookupd1:${N1_HTTP_PORT},nsqlookupd2:${N2_HTTP_PORT},nsqlookupd3:${N3_HTTP_PORT}

# Other containers in the network get only what upstream NSQ offers.
x-own-hosts: &own-hosts
  --allow-config-from-cidr=${ADMIN_NETWORKS},${NETWORK}.1,nsqlookupd1,nsqlookupd2,nsqlookupd3,nsqd1,nsqd2,nsqadmin

x-nsqlookupd: &nsqlookupd
  <<: *any
  stop_grace_period: 60s

x-nsqd: &nsqd
  <<: *any
  # nsqd needs time to save the state of its queues, so that no finished message is delivered again.
  stop_grace_period: 60s

# The health checks use /livez, which only tests that the process is running. A member
# without a quorum still serves lookups, and an nsqd with a full disk still delivers
# messages. A restart would interrupt that service without fixing the problem.
x-check: &check
  interval: 5s
  timeout: 4s
  start_period: 10s
  retries: 3

services:
  nsqlookupd1:
    <<: *nsqlookupd
    build: # builds the image for all services
      context: ../..
      dockerfile: deploy/docker/Dockerfile
      args: { GO_IMAGE: "${GO_IMAGE}" }
    command:
      - /nsqlookupd
      - --tcp-address=:${N1_TCP_PORT}
      - --http-address=:${N1_HTTP_PORT}
      - --broadcast-address=nsqlookupd1
      - --data-path=/data
      - --node-id=n1
      - --raft-advertise=nsqlookupd1:4162
      - --initial-cluster=n1=nsqlookupd1:4162,n2=nsqlookupd2:4162,n3=nsqlookupd3:4162
      - *own-hosts
    volumes: ["n1:/data"]
    ports: ["127.0.0.1:${N1_TCP_PORT}:${N1_TCP_PORT}", "127.0.0.1:${N1_HTTP_PORT}:${N1_HTTP_PORT}"]
    healthcheck: { <<: *check, test: [CMD, /nsqlookupd, --check-health, "http://127.0.0.1:${N1_HTTP_PORT}/livez"] }

  nsqlookupd2:
    <<: *nsqlookupd
    command:
      - /nsqlookupd
      - --tcp-address=:${N2_TCP_PORT}
      - --http-address=:${N2_HTTP_PORT}
      - --broadcast-address=nsqlookupd2
      - --data-path=/data
      - --node-id=n2
      - --raft-advertise=nsqlookupd2:4162
      - --initial-cluster=n1=nsqlookupd1:4162,n2=nsqlookupd2:4162,n3=nsqlookupd3:4162
      - *own-hosts
    volumes: ["n2:/data"]
    ports: ["127.0.0.1:${N2_TCP_PORT}:${N2_TCP_PORT}", "127.0.0.1:${N2_HTTP_PORT}:${N2_HTTP_PORT}"]
    healthcheck: { <<: *check, test: [CMD, /nsqlookupd, --check-health, "http://127.0.0.1:${N2_HTTP_PORT}/livez"] }

  nsqlookupd3:
    <<: *nsqlookupd
    command:
      - /nsqlookupd
      - --tcp-address=:${N3_TCP_PORT}
      - --http-address=:${N3_HTTP_PORT}
      - --broadcast-address=nsqlookupd3
      - --data-path=/data
      - --node-id=n3
      - --raft-advertise=nsqlookupd3:4162
      - --initial-cluster=n1=nsqlookupd1:4162,n2=nsqlookupd2:4162,n3=nsqlookupd3:4162
      - *own-hosts
    volumes: ["n3:/data"]
    ports: ["127.0.0.1:${N3_TCP_PORT}:${N3_TCP_PORT}", "127.0.0.1:${N3_HTTP_PORT}:${N3_HTTP_PORT}"]
    healthcheck: { <<: *check, test: [CMD, /nsqlookupd, --check-health, "http://127.0.0.1:${N3_HTTP_PORT}/livez"] }

  nsqd1:
    <<: *nsqd
    command:
      - /nsqd
      - --tcp-address=:${D1_TCP_PORT}
      - --http-address=:${D1_HTTP_PORT}
      - --broadcast-address=nsqd1
      - --data-path=/data
      - --lookupd-tcp-address=nsqlookupd1:${N1_TCP_PORT}
      - --lookupd-tcp-address=nsqlookupd2:${N2_TCP_PORT}
      - --lookupd-tcp-address=nsqlookupd3:${N3_TCP_PORT}
      # Sync each message to disk before acknowledging it. This is the default, and the flag
      # keeps it in effect after a rollback to 0.12.0.
      - --sync-every=1
      - --drain-timeout=30s
      - *own-hosts
    volumes: ["d1:/data"]
    ports: ["127.0.0.1:${D1_TCP_PORT}:${D1_TCP_PORT}", "127.0.0.1:${D1_HTTP_PORT}:${D1_HTTP_PORT}"]
    healthcheck: { <<: *check, test: [CMD, /nsqd, --check-health, "http://127.0.0.1:${D1_HTTP_PORT}/livez"] }

  nsqd2:
    <<: *nsqd
    command:
      - /nsqd
      - --tcp-address=:${D2_TCP_PORT}
      - --http-address=:${D2_HTTP_PORT}
      - --broadcast-address=nsqd2
      - --data-path=/data
      - --lookupd-tcp-address=nsqlookupd1:${N1_TCP_PORT}
      - --lookupd-tcp-address=nsqlookupd2:${N2_TCP_PORT}
      - --lookupd-tcp-address=nsqlookupd3:${N3_TCP_PORT}
      # Sync each message to disk before acknowledging it. This is the default, and the flag
      # keeps it in effect after a rollback to 0.12.0.
      - --sync-every=1
      - --drain-timeout=30s
      - *own-hosts
    volumes: ["d2:/data"]
    ports: ["127.0.0.1:${D2_TCP_PORT}:${D2_TCP_PORT}", "127.0.0.1:${D2_HTTP_PORT}:${D2_HTTP_PORT}"]
    healthcheck: { <<: *check, test: [CMD, /nsqd, --check-health, "http://127.0.0.1:${D2_HTTP_PORT}/livez"] }

  nsqadmin:
    <<: *any
    stop_grace_period: 15s
    command:
      - /nsqadmin
      - --lookupd-http-address=nsqlookupd1:${N1_HTTP_PORT}
      - --lookupd-http-address=nsqlookupd2:${N2_HTTP_PORT}
      - --lookupd-http-address=nsqlookupd3:${N3_HTTP_PORT}
      - *own-hosts
    ports: ["127.0.0.1:${A_HTTP_PORT}:4171"]
    healthcheck: { <<: *check, test: [CMD, /nsqadmin, --check-health, "http://127.0.0.1:4171/livez"] }

networks:
  default:
    ipam:
      config: [{ subnet: "${NETWORK}.0/24" }]

volumes:
  n1:
  n2:
  n3:
  d1:
  d2:

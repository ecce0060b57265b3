# The Compose project of test-alpine.sh, written as for upstream NSQ's image.
x-service: &service
  image: ${IMAGE}
  dns: 127.0.0.1 # an unknown name fails without a query to the host's name servers
  dns_search: .
  volumes:
    - ${CERTS}:/certs:ro

services:
  nsqlookupd:
    <<: *service
    command: /nsqlookupd
    user: nobody
    healthcheck:
      test: [CMD, nc, -z, localhost, "4160"]
      interval: 1s

  nsqd:
    <<: *service
    command: /nsqd --lookupd-tcp-address=nsqlookupd:4160 --tls-cert=/certs/cert.pem --tls-key=/certs/key.pem
    hostname: queue1
    domainname: example.test
    healthcheck:
      test: wget --no-verbose --tries=1 --timeout=2 --spider http://localhost:4151/ping || exit 1
      interval: 1s
      retries: 2

  # The test starts this service before the others exist.
  waiter:
    <<: *service
    command:
      - sh
      - -ec
      - |
        until nc -z nsqd 4150; do sleep 0.2; done
        while ! nc -zv -w 1 nsqlookupd 4160; do sleep 0.2; done
        until nslookup nsqd && getent hosts nsqd; do sleep 0.2; done
        until wget -q -T 2 --spider http://nsqd:4151/ping; do sleep 0.2; done
        echo "from the waiter" | to_nsq --topic=waited --nsqd-tcp-address=nsqd:4150

  client:
    <<: *service
    command: tail -f /dev/null

networks:
  default:
    internal: true

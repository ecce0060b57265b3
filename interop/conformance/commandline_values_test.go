package conformance

import (
	"strings"
	"testing"
)

// The tables in this file compare option values with upstream NSQ. commandline_trial_test.go
// runs them and defines the ${VARIABLES} and what "works" means for each program.

// flagsWith returns the named flags, all with the same value.
func flagsWith(value, names string) string {
	return "--" + strings.Join(strings.Fields(names), "="+value+" --") + "=" + value
}

const (
	hugeInt      = "9223372036854775807"
	hugeDuration = "2562047h"
	httpTimeouts = "http-client-connect-timeout http-client-request-timeout"
)

func TestOptionValuesOfNSQD(t *testing.T) {
	const (
		sizes  = "max-bytes-per-file sync-every max-body-size max-output-buffer-size statsd-udp-packet-size broadcast-tcp-port broadcast-http-port queue-scan-worker-pool-max "
		times  = "max-msg-timeout max-req-timeout max-heartbeat-interval max-output-buffer-timeout min-output-buffer-timeout statsd-interval e2e-processing-latency-window-time " + httpTimeouts
		onDisk = " --mem-queue-size=0"
		tls    = "--tls-cert=${CERT} --tls-key=${KEY} "
		// With tcp-https, the HTTP port remains usable without TLS.
		policy      = tls + "--tls-required=tcp-https --tls-client-auth-policy="
		percentiles = "/config/e2e_processing_latency_percentiles"
	)
	compareValues(t, "nsqd", tryNSQD, []valueCase{
		{args: flagsWith("0", sizes) + onDisk, warns: "--sync-every"},
		{args: flagsWith("-1", sizes) + onDisk, warns: "--max-bytes-per-file"},
		{args: flagsWith("1", sizes) + onDisk, warns: "--max-output-buffer-size"},
		{args: flagsWith(hugeInt, sizes+"max-rdy-count max-channel-consumers") + onDisk, warns: "--max-rdy-count"},
		{args: "--max-msg-size=2000000000" + onDisk, warns: "--max-msg-size"},
		{args: "--max-msg-size=2000000000 --max-body-size=" + hugeInt, warns: "--max-body-size"},
		{args: flagsWith("0", times), warns: "--max-heartbeat-interval"},
		{args: flagsWith("-1s", times), warns: "--max-req-timeout"},
		{args: flagsWith("1ns", times), warns: "--statsd-interval"},
		{args: flagsWith("50us", "sync-timeout output-buffer-timeout") + onDisk, warns: "--sync-timeout"},
		{args: flagsWith(hugeDuration, times+" sync-timeout output-buffer-timeout") + onDisk, warns: "--max-msg-timeout"},
		{args: "--msg-timeout=0", warns: "--msg-timeout"},
		{args: "--msg-timeout=1000000h" + onDisk, warns: "--msg-timeout"},
		{args: "--mem-queue-size=-1", rejects: "--mem-queue-size"},
		{args: "--max-msg-size=0", rejects: "--max-msg-size"},
		{args: "--max-rdy-count=0", rejects: "--max-rdy-count"},
		{args: "--max-channel-consumers=-1", rejects: "--max-channel-consumers"},
		{args: "--sync-timeout=0", rejects: "--sync-timeout"},
		{args: "--output-buffer-timeout=0", rejects: "--output-buffer-timeout"},

		{args: "--broadcast-address=0.0.0.0", warns: "--broadcast-address"},
		{args: "--broadcast-address=localhost:4150", warns: "--broadcast-address"},
		{args: "--broadcast-address=" + strings.Repeat("a", 256), warns: "--broadcast-address"},
		{args: "--lookupd-tcp-address=127.0.0.1 --lookupd-tcp-address= --lookupd-tcp-address=http://${HTTP}", warns: "--lookupd-tcp-address"},
		{args: "--statsd-address=127.0.0.1 --statsd-prefix=" + strings.Repeat("a", 256), warns: "--statsd-address"},
		{args: "--http-address=4151", warns: "unix socket"},
		{args: "--http-address=127.0.0.1:", warns: "random port"},
		{args: "--tcp-address=127.0.0.1:70000", rejects: "--tcp-address"},

		{args: "--auth-http-address=${WEB}/prefix"},
		{args: "--auth-http-address=http://${WEB}/a,b", get: "/config/auth_http_addresses", want: `/a,b"]`},
		{args: "--auth-http-address= --auth-http-address=ftp://${WEB} --auth-http-address=${WEB}", warns: "--auth-http-address"},
		{args: "--auth-http-address=ftp://${WEB}", rejects: "--auth-http-address"},
		{args: "--auth-http-address=", rejects: "-auth-http-address"},
		{args: tls + "--tls-root-ca-file=${BUNDLE} --https-address=127.0.0.1:", warns: "--tls-root-ca-file"},
		{args: policy + "none", warns: "client certificates are not checked"},
		{args: policy + "require_verify", rejects: "--tls-client-auth-policy", deviation: failsOpen},

		{args: "--worker-id 5 --max-msg-size=1", warns: "--max-msg-size=1"},
		{args: "--verbose true --tls-required", rejects: "--tls-required", deviation: failsOpen},
		{args: "--e2e-processing-latency-percentile=NaN", warns: "NaN"},
		{args: "--e2e-processing-latency-percentile=1" + strings.Repeat(",0.5", 100)},
		{args: "--e2e-processing-latency-percentile=0.5,0.9 --e2e-processing-latency-percentile=0.99", get: percentiles, want: "[0.99,0.9,0.5]"},
		{file: "e2e_processing_latency_percentiles = [0.95, 0.99]", get: percentiles, want: "[0.95,0.99]"},
		{file: "worker_id = 5\nverbose = 'yes'\nlog_prefix = 1\nstatsd_address = false\nnsqlookupd_tcp_addresses = false", warns: "worker_id"},
		{file: "snappy = 1", warns: "snappy", get: "/config/snappy", want: "false"},
		{file: "max_req_timeout = -1", warns: "--max-req-timeout"},
		{file: "msg_timeout = 'soon'", args: "--msg-timeout=1m", warns: "msg_timeout"},
		{file: "msg_timeout = 'soon'", rejects: "msg_timeout"},
		{file: "tls-required = true", rejects: "tls_required", deviation: failsOpen},
		{file: "auth_http_addresses = true", rejects: "auth_http_addresses", deviation: failsOpen},
	})
}

func TestOptionValuesOfNSQLookupd(t *testing.T) {
	compareValues(t, "nsqlookupd", tryNSQLookupd, []valueCase{
		{args: "--broadcast-address=0.0.0.0", warns: "--broadcast-address"},
		{args: "--broadcast-address=localhost:4160", warns: "--broadcast-address"},
		{args: "--tombstone-lifetime=0"},
		{args: "--tombstone-lifetime=-1s", warns: "--tombstone-lifetime"},
		{args: flagsWith(hugeDuration, "tombstone-lifetime inactive-producer-timeout"), warns: "--inactive-producer-timeout"},
		{args: "--inactive-producer-timeout=0", rejects: "--inactive-producer-timeout"},
		{args: "--tcp-address=4160", rejects: "--tcp-address"},
		{file: "verbose = 2\ntcp_address = 4160", warns: "tcp_address"},
	})
}

func TestOptionValuesOfNSQAdmin(t *testing.T) {
	const from = "--nsqd-http-address=${NSQD_HTTP} "
	compareValues(t, "nsqadmin", tryNSQAdmin, []valueCase{
		{args: "--lookupd-http-address=:${LOOKUPD_PORT}"},
		{args: from + flagsWith("0", httpTimeouts+" statsd-interval"), warns: "--http-client-request-timeout"},
		{args: from + flagsWith("-1s", "http-client-request-timeout statsd-interval"), warns: "--statsd-interval"},
		{args: from + flagsWith(hugeDuration, httpTimeouts+" statsd-interval"), warns: "--http-client-connect-timeout"},
		{args: from + "--graphite-url=/graphite", warns: "--graphite-url"},
		{args: from + "--proxy-graphite", warns: "--proxy-graphite"},
		{args: from + "--notification-http-endpoint=hook", warns: "--notification-http-endpoint"},
		{args: from + "--http-client-tls-root-ca-file=${BUNDLE}", warns: "--http-client-tls-root-ca-file"},
		{args: from + "--admin-user=ann --acl-http-header=", warns: "read-only"},
		{args: from + "--admin-user=CN=ann,O=example", get: "/config/admin_users", want: `"CN=ann,O=example"`},
		{args: from + "--admin-user=", rejects: "-admin-user", deviation: failsOpen},
		{args: from + "--allow-config-from-cidr=127.0.0.1/33", rejects: "--allow-config-from-cidr"},
		{args: from, file: "proxy_graphite = 1\ngraphite_url = false", warns: "proxy_graphite"},
	})
}

const fromNSQD = "--nsqd-tcp-address=${NSQD} "

func TestOptionValuesOfNSQTail(t *testing.T) {
	compareValues(t, "nsq_tail", tryNSQTail, []valueCase{
		{args: fromNSQD + "-n=-1", warns: "-n"},
		{args: fromNSQD + flagsWith(hugeInt, "n") + " --max-in-flight=1000000"},
		{args: fromNSQD + "--consumer-opt=tls_cert,${CERT}", warns: "tls_key"},
		{args: fromNSQD + "--consumer-opt=tls_root_ca_file,${BUNDLE}", warns: "PEM block 2"},
		{args: fromNSQD + "--max-in-flight=-1", rejects: "MaxInFlight"},
		{args: "--lookupd-http-address=:${LOOKUPD_PORT}"},
		{args: "--lookupd-http-address=${LOOKUPD}/"},
		{args: "--lookupd-http-address=user:password@${LOOKUPD}"},
		{args: "--lookupd-http-address=http://${LOOKUPD}/lookup?a=b"},
		{args: "--lookupd-http-address=127.0.0.1", rejects: "--lookupd-http-address"},
	})
}

func TestOptionValuesOfNSQStat(t *testing.T) {
	compareValues(t, "nsq_stat", tryNSQStat, []valueCase{
		{args: "--lookupd-http-address=:${LOOKUPD_PORT}"},
		{args: "--nsqd-http-address=user:password@${NSQD_HTTP}"},
		{args: "--lookupd-http-address=${LOOKUPD} " + flagsWith(hugeDuration, httpTimeouts)},
		{args: "--lookupd-http-address=${LOOKUPD} " + flagsWith("0", httpTimeouts), rejects: "--http-client-connect-timeout"},
	})
}

func TestOptionValuesOfToNSQ(t *testing.T) {
	compareValues(t, "to_nsq", tryToNSQ, []valueCase{
		{args: "--rate=-1", warns: "--rate"},
		{args: "--rate=" + hugeInt},
		{args: "--producer-opt=tls_key,${KEY}", warns: "tls_cert"},
		{args: "--delimiter=", rejects: "--delimiter"},
	})
}

func TestOptionValuesOfNSQToNSQ(t *testing.T) {
	compareValues(t, "nsq_to_nsq", tryNSQToNSQ, []valueCase{
		{args: "--mode=hostpol", warns: "using round-robin"},
		{args: "--status-every=-1", warns: "--status-every"},
		{args: "--require-json-value=1", warns: "--require-json-value"},
		{args: "--destination-nsqd-tcp-address= --destination-nsqd-tcp-address=127.0.0.1", warns: "--destination-nsqd-tcp-address"},
		{args: "--destination-topic=a/b", rejects: "--destination-topic"},
	})
}

func TestOptionValuesOfNSQToHTTP(t *testing.T) {
	const post = "--post=http://${WEB}/a "
	compareValues(t, "nsq_to_http", tryNSQToHTTP, []valueCase{
		{args: post + "--post=http://${WEB}/b --mode=multicast", warns: "all destinations", want: "/a /b"},
		{args: post + flagsWith("0", httpTimeouts), want: "/a"},
		{args: post + flagsWith(hugeDuration, httpTimeouts), want: "/a"},
		{args: post + "--http-client-request-timeout=-1s --status-every=-1 --sample=NaN", warns: "--sample", want: "/a"},
		{args: post + "--post=", warns: "--post", want: "/a"},
		{args: "--post=http://${WEB}/proxy/http://b", want: "/proxy/http://b"},
		{args: post + "-n=0", rejects: "-n", want: "/a"},
		{args: post + "--http-client-connect-timeout=-1s", rejects: "--http-client-connect-timeout", want: "/a"},
	})
}

func TestOptionValuesOfNSQToFile(t *testing.T) {
	compareValues(t, "nsq_to_file", tryNSQToFile, []valueCase{
		{args: "--topic-refresh=0 --rotate-size=-1 --rotate-interval=-1s", want: "out/*.log"},
		{args: flagsWith(hugeDuration, httpTimeouts+" rotate-interval sync-interval topic-refresh") + " --rotate-size=" + hugeInt, want: "out/*.log"},
		{args: "--consumer-opt=colour,red --consumer-opt=max_attempts=3", warns: "--consumer-opt", want: "out/*.log"},
		{args: "--topic= --topic=a/b", warns: "--topic", want: "out/*.log"},
		{args: "--topic=other --filename-format=all", warns: "<TOPIC>", want: "out/all"},
		{args: "--output-dir= --filename-format=${DIR}/absolute", want: "absolute"},
		{args: "--filename-format=../beside", want: "beside"},
		{args: "--filename-format=<DATETIME>/file --datetime-format=", want: "out/file"},
		{args: "--sync-interval=0", rejects: "--sync-interval", want: "out/*"},
		{args: "--max-in-flight=0", rejects: "--max-in-flight", want: "out/*"},
		{args: "--rotate-size=100 --filename-format=file", rejects: "<REV>", want: "out/*"},
	})
}

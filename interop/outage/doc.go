// Package outage shows the loss of a host or a zone as an application sees it. Its tests check that no
// acknowledged message is lost, and the benchmark reports the pauses.
//
// Three hosts each run a member and an nsqd, with the settings and policies of deploy/production.
// A fourth runs go-nsq clients, and HAProxy with the unmodified deploy/haproxy/haproxy-tls.cfg.
// In the tests, go-nsq and a client that behaves like pynsq also pipeline publishes, some to a full queue.
// A ZoneLoss adds three hosts without a member, and lists them in HAProxy's configuration.
//
// Run needs Linux, root, HAProxy, ip, iptables, /dev/net/tun and loop devices. It uses private network,
// mount and PID namespaces, so it neither changes the machine nor leaves a process behind.
// No other package may run beside it, because HAProxy's health checks time out after one second.
package outage

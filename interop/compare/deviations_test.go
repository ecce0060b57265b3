package compare

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"nsqraft/interop/internal/harness"
)

// nsqraft's registry removes an ephemeral name with its last registration, and an ephemeral topic's
// ephemeral channels with the topic. Upstream removes an ephemeral name when an UNREGISTER leaves it
// without registrations. This file applies nsqraft's rule to upstream's nsqlookupd, through its API.

// ephemeralNames holds the ephemeral topics and channels of an nsqlookupd, and whether an nsqd has
// registered each. The Daemon of each key is lookupd.
type ephemeralNames map[queue]bool

// ephemeralNames returns the ephemeral names among the given topics and their channels.
func (d *daemon) ephemeralNames(topics []string) (ephemeralNames, error) {
	var producers map[string][]harness.Producer // by category:topic:channel
	if err := harness.Get(d.http, "/debug", &producers); err != nil {
		return nil, err
	}
	listed, err := harness.Names(d.http, "/topics")
	if err != nil {
		return nil, err
	}
	names := make(ephemeralNames)
	for _, topic := range topics {
		if ephemeral(topic) && slices.Contains(listed, topic) {
			names[queue{lookupd, topic, ""}] = len(producers["topic:"+topic+":"]) > 0
		}
		channels, err := harness.Names(d.http, "/channels?topic="+url.QueryEscape(topic))
		if err != nil {
			return nil, err
		}
		for _, channel := range channels {
			if ephemeral(channel) {
				names[queue{lookupd, topic, channel}] = len(producers["channel:"+topic+":"+channel]) > 0
			}
		}
	}
	return names, nil
}

// alignEphemeralNames corrects an upstream nsqlookupd after an operation on the named daemon.
func (s *system) alignEphemeralNames(name string, topics []string) error {
	registry, before := s.daemons[lookupd], s.ephemeralNames
	s.ephemeralNames = nil
	if !registry.Started() {
		return nil
	}
	after, err := registry.ephemeralNames(topics)
	s.ephemeralNames = after
	if err != nil || name == lookupd {
		return err
	}
	var errs []error
	for _, q := range sortedQueues(before) {
		registered, listed := after[q]
		_, topicListed := after[q.topic()]
		switch {
		case before[q] && !registered && q.Channel == "":
			errs = append(errs, registry.unregisterTopic(q.Topic))
			delete(after, q)
		case ephemeral(q.Topic) && q.Channel != "" && !topicListed:
			if listed {
				errs = append(errs, registry.mustPost(deleteChannel, q))
			}
			delete(after, q)
		case before[q] && !registered && listed:
			errs = append(errs, registry.mustPost(deleteChannel, q))
			delete(after, q)
		case !before[q] && !listed && q.Channel == "":
			errs, after[q] = append(errs, registry.mustPost(createTopic, q)), false
		case !before[q] && !listed:
			errs, after[q] = append(errs, registry.mustPost(createChannel, q)), false
		}
	}
	return errors.Join(errs...)
}

// unregisterTopic removes an ephemeral topic without registrations from an upstream nsqlookupd. Unlike
// /topic/delete, it keeps the channels.
func (d *daemon) unregisterTopic(topic string) error {
	conn, err := net.DialTimeout("tcp", d.tcp, stepTimeout)
	if err != nil {
		return err
	}
	defer conn.Close()
	conn.SetDeadline(time.Now().Add(stepTimeout))
	const identity = `{"broadcast_address":"compare","tcp_port":1,"http_port":1,"version":"1.3.0"}`
	commands := binary.BigEndian.AppendUint32([]byte("  V1IDENTIFY\n"), uint32(len(identity)))
	if _, err := conn.Write(fmt.Appendf(commands, "%sUNREGISTER %s\n", identity, topic)); err != nil {
		return err
	}
	// The nsqlookupd closes its side after it has forgotten this client.
	if err := conn.(*net.TCPConn).CloseWrite(); err != nil {
		return err
	}
	responses, err := io.ReadAll(conn)
	if err == nil && !strings.HasSuffix(string(responses), "OK") {
		err = fmt.Errorf("UNREGISTER %s: received %q", topic, responses)
	}
	return err
}

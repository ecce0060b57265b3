package legacy

import (
	"bytes"
	"strconv"
	"strings"

	"nsqraft/internal/api/wire"
	"nsqraft/nsqd/copies"
	"nsqraft/nsqd/internal/idset"
)

const idSize = len(copies.ID{})

// parseTaken returns the keys in a result of copies.Keeper.Taken, by queue. It stops at a part that
// a crash has truncated, which can only cause duplicates.
func parseTaken(b []byte) map[string][]idset.Range {
	taken := make(map[string][]idset.Range)
	for {
		line, rest, _ := bytes.Cut(b, []byte("\n"))
		queue, count, _ := strings.Cut(string(line), " ")
		n, err := strconv.Atoi(count)
		if err != nil || n < 0 || n > len(rest)/idSize || !validQueue(queue) {
			return taken
		}
		for b = rest; n > 0; n, b = n-1, b[idSize:] {
			taken[queue] = idset.Append(taken[queue], idset.Key(copies.ID(b)))
		}
	}
}

func validQueue(name string) bool {
	topic, channel, isChannel := strings.Cut(name, ":")
	return wire.ValidTopic(topic) && (!isChannel || wire.ValidChannel(channel))
}

func topicOf(queue string) string {
	topic, _, _ := strings.Cut(queue, ":")
	return topic
}

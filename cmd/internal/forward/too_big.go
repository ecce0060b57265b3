package forward

import (
	"errors"
	"fmt"

	"github.com/nsqio/go-nsq"
)

// WithLimitFlag adds the name of nsqd's flag to err if that refuses a message for its size. nsqd's text has the limit.
func WithLimitFlag(err error) error {
	refusal, _ := errors.AsType[nsq.ErrProtocol](err)
	var command string
	var size, limit int
	if n, _ := fmt.Sscanf(refusal.Reason, "E_BAD_MESSAGE %s message too big %d > %d", &command, &size, &limit); n == 3 {
		return fmt.Errorf("%w bytes (nsqd's --max-msg-size)", err)
	}
	return err
}

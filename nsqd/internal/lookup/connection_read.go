package lookup

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"nsqraft/internal/api/wire"
)

// maxAnswer is the maximum size of a response, in bytes. The longest is a response to PING
// with a wire.Membership.
const maxAnswer = 16 << 10

// read reads responses until one is invalid or the connection closes.
func (c *connection) read() error {
	r := bufio.NewReader(c.conn)
	for {
		body, err := wire.ReadBody(r, maxAnswer)
		cmd, ok := c.oldest()
		switch {
		case err != nil && !ok:
			return &stepError{"connection lost", explainReadError(err)}
		case err != nil:
			return &stepError{cmd.line, explainReadError(err)}
		case !ok:
			return &stepError{"connection closed", fmt.Errorf("received a response with no command outstanding: %s", shortened(body))}
		}
		if err := c.check(cmd, body); err != nil {
			return err
		}
		c.answered()
	}
}

// httpAsSize is the start of an HTTP response, read as a size prefix.
const httpAsSize = 'H'<<24 | 'T'<<16 | 'T'<<8 | 'P'

// explainReadError converts a read error into a short explanation for the log.
func explainReadError(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return fmt.Errorf("no response within %v", answerTimeout)
	}
	if size, ok := errors.AsType[*wire.SizeError](err); ok {
		if size.Size == httpAsSize {
			return errors.New("this address is an HTTP port; " +
				"set --lookupd-tcp-address to nsqlookupd's --tcp-address (port 4160 by default)")
		}
		return fmt.Errorf("invalid response: %w", size)
	}
	if errors.Is(err, io.EOF) {
		return errors.New("nsqlookupd has closed the connection")
	}
	return err
}

// check validates body as the response to cmd, and records its content in the link.
func (c *connection) check(cmd command, body []byte) error {
	if cmd.body == nil { // only IDENTIFY has a body
		return c.checkStatus(cmd, body)
	}
	if len(body) > 2 && string(body[:2]) == "E_" {
		return &stepError{cmd.line, errors.New(shortened(body))}
	}
	var welcome struct {
		peerInfo
		Pending bool `json:"pending"`
		Closing bool `json:"closing"` // the nsqlookupd has not registered this nsqd

		FrequentPings bool `json:"frequent_pings"`
	}
	if err := json.Unmarshal(body, &welcome); err != nil {
		return &stepError{"parsing response", errors.New(shortened(body))}
	}
	l := c.link
	peer := welcome.peerInfo
	if welcome.Closing {
		// The member still answers questions about topics, so the link needs its HTTP address.
		l.setPeer(peer, false)
		return &stepError{cmd.line, errors.New("nsqlookupd cannot commit the registration; its cluster may have no quorum")}
	}
	if welcome.FrequentPings {
		signal(c.frequentPings)
	}
	l.setPending(welcome.Pending)
	l.log.Info(fmt.Sprintf("LOOKUPD(%s): peer info %+v", l.addr, peer))
	if peer.BroadcastAddress == "" {
		l.log.Error("LOOKUPD(" + l.addr + "): no broadcast address")
	}
	l.setPeer(peer, true)
	return nil
}

// checkStatus validates the response to a command other than IDENTIFY, and records it in the link. The response is OK
// if the nsqlookupd has committed the registrations. It is wire.Pending if the nsqlookupd includes them in its lookups
// but has not committed them. Only the response to a PING may continue, with a space and a wire.Membership that lists
// the cluster's members. Any error closes the connection.
func (c *connection) checkStatus(cmd command, body []byte) error {
	name, _, _ := strings.Cut(cmd.line, " ")
	status, membership, hasMembership := strings.Cut(string(body), " ")
	accepted := status == "OK" || status == wire.Pending
	if !accepted || (hasMembership && name != "PING") {
		return &stepError{cmd.line, errors.New(shortened(body))}
	}
	if hasMembership {
		// A member sends the membership only on a new connection and after a change, so c keeps the last one.
		// Each membership is a new allocation, because fallback.pinged recognizes a change by the pointer.
		c.membership = new(wire.Membership)
		if err := json.Unmarshal([]byte(membership), c.membership); err != nil {
			return &stepError{"parsing response", errors.New(shortened(body))}
		}
	}

	l := c.link
	if name == wire.DetachCommand {
		// The member has confirmed the end of this fallback link, so the link's status no longer matters.
		l.cancel()
		return nil
	}
	l.setPending(status == wire.Pending)
	// The fallback, if it is enabled, must know whether this member has committed all registrations and is not isolated
	// from its cluster. Only the response to a PING shows both: it follows the responses to all earlier registrations, and
	// it carries any change of the membership.
	if name == "PING" && l.client.config.fallsBack() {
		l.client.fallback.pinged(l, c.membership, status == "OK")
	}
	return nil
}

// shortened returns a response, truncated for the log.
func shortened(body []byte) string {
	const most = 200
	if len(body) > most {
		return string(body[:most]) + "…"
	}
	return string(body)
}

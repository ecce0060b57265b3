package backend

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/hashicorp/go-hclog"

	"nsqraft/internal/api/cluster"
)

// maxNotifications limits the queue for a slow or unreachable endpoint. Further notifications
// are logged and dropped.
const maxNotifications = 256

// A notification is the webhook body for an action: upstream's fields, plus the result.
type notification struct {
	Action    string                `json:"action"`
	Topic     string                `json:"topic"`
	Channel   string                `json:"channel,omitempty"`
	Node      string                `json:"node,omitempty"`
	Timestamp int64                 `json:"timestamp"` // unix seconds
	User      string                `json:"user,omitempty"`
	RemoteIP  string                `json:"remote_ip"` // includes the port, as in upstream
	UserAgent string                `json:"user_agent"`
	URL       string                `json:"url"`    // of the request
	Via       string                `json:"via"`    // the host of this nsqadmin
	Result    []cluster.EventResult `json:"result"` // one for each daemon
}

// A notifier POSTs notifications sequentially in the background. Actions never wait for the
// endpoint.
type notifier struct {
	// Read-only after newNotifier.
	endpoint string // "" for none
	client   *http.Client
	via      string
	log      hclog.Logger

	queue chan *notification
	count func(result string)
}

func newNotifier(c Config) *notifier {
	via, err := os.Hostname()
	if err != nil {
		via = "unknown"
	}
	dial := (&net.Dialer{Timeout: c.ConnectTimeout}).DialContext
	if c.Dial != nil {
		dial = func(ctx context.Context, _, address string) (net.Conn, error) { return c.Dial(ctx, address) }
	}
	return &notifier{
		endpoint: c.NotificationEndpoint,
		client: &http.Client{
			Timeout: c.RequestTimeout,
			Transport: &http.Transport{
				Proxy:                 http.ProxyFromEnvironment,
				DialContext:           dial,
				TLSHandshakeTimeout:   c.ConnectTimeout,
				ResponseHeaderTimeout: c.RequestTimeout,
				IdleConnTimeout:       time.Minute,
			},
		},
		via:   via,
		log:   c.Log,
		queue: make(chan *notification, maxNotifications),
		count: c.CountNotification,
	}
}

// notify queues a notification about the action that r requested.
func (n *notifier) notify(r *http.Request, user string, a *Action, results []cluster.EventResult, at time.Time) {
	if n.endpoint == "" {
		return
	}

	u := url.URL{Scheme: "http", Host: r.Host, Path: r.URL.Path, RawQuery: r.URL.RawQuery}
	if r.TLS != nil || r.Header.Get("X-Scheme") == "https" {
		u.Scheme = "https"
	}
	note := &notification{
		Action:    a.Name,
		Topic:     a.Topic,
		Channel:   a.Channel,
		Node:      a.Node,
		Timestamp: at.Unix(),
		User:      user,
		RemoteIP:  r.RemoteAddr,
		UserAgent: r.UserAgent(),
		URL:       u.String(),
		Via:       n.via,
		Result:    results,
	}

	select {
	case n.queue <- note:
	default:
		n.count("dropped")
		n.log.Error("notification dropped: the queue for --notification-http-endpoint is full",
			"action", a.Name, "topic", a.Topic, "channel", a.Channel)
	}
}

// run sends queued notifications until ctx ends.
func (n *notifier) run(ctx context.Context) {
	defer n.client.CloseIdleConnections()
	for {
		select {
		case note := <-n.queue:
			if err := n.send(ctx, note); err == nil {
				n.count("sent")
			} else {
				n.count("failed")
				n.log.Error("failed to deliver a notification",
					"action", note.Action, "topic", note.Topic, "channel", note.Channel, "err", err)
			}
		case <-ctx.Done():
			if left := len(n.queue); left > 0 {
				n.log.Warn("discarding unsent notifications at shutdown", "count", left)
			}
			return
		}
	}
}

func (n *notifier) send(ctx context.Context, note *notification) error {
	body, err := json.Marshal(note)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, n.endpoint, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := n.client.Do(req)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // without the URL, whose path is often a secret
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	io.CopyN(io.Discard, resp.Body, 64<<10) // so that the connection can be used again
	if resp.StatusCode >= 300 {
		return fmt.Errorf("the endpoint returned %s", resp.Status)
	}
	return nil
}

package clusterinfo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"

	"nsqraft/internal/admin/format"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
)

// Copies returns the replication state of an nsqraft nsqd, both as a primary and as a replica.
func (c *Client) Copies(ctx context.Context, nsqd string) (*cluster.Copies, error) {
	copies := new(cluster.Copies)
	read := func(body io.Reader, _ http.Header) error { return json.NewDecoder(body).Decode(copies) }
	err := c.do(ctx, nsqd, &request{path: "/copies", read: read})
	if err != nil {
		return nil, wrapDaemonError(nsqd, err)
	}
	return copies, nil
}

// ErrFailoverWaits means that a failover has begun, and continues when the replica has disk space.
var ErrFailoverWaits = errors.New("the failover waits for disk space")

// TakeCopies triggers a failover: the replica nsqd starts delivering the messages of the primary with
// the given ID. It returns the number of those messages. The error may wrap ErrFailoverWaits.
func (c *Client) TakeCopies(ctx context.Context, nsqd, id string) (int, error) {
	n, err := c.changeCopy(ctx, nsqd, "/copies/take", id)
	if hasStatus(err, http.StatusInsufficientStorage) {
		err = ErrFailoverWaits
	}
	return n, wrapDaemonError(nsqd, err)
}

// RemoveCopy deletes the copy that nsqd stores for the disconnected primary with the given ID. It
// returns the number of unfinished messages that the copy had.
func (c *Client) RemoveCopy(ctx context.Context, nsqd, id string) (int, error) {
	n, err := c.changeCopy(ctx, nsqd, "/copies/remove", id)
	return n, wrapDaemonError(nsqd, err)
}

func (c *Client) changeCopy(ctx context.Context, nsqd, path, id string) (int, error) {
	var changed struct {
		Messages int `json:"messages"`
	}
	query := url.Values{"id": {id}}
	err := c.do(ctx, nsqd, &request{method: http.MethodPost, path: path, query: query, read: func(body io.Reader, _ http.Header) error {
		return json.NewDecoder(body).Decode(&changed)
	}})
	return changed.Messages, err
}

func hasStatus(err error, status int) bool {
	e, ok := errors.AsType[*StatusError](err)
	return ok && e.Status == status
}

// DataID returns the last known ID of the nsqd's data directory, or "".
func (n *Node) DataID() string {
	if own := n.Replication(); own != nil && own.ID != "" {
		return own.ID
	}
	if n.Copies != nil {
		return n.Copies.ID
	}
	return n.recordedID
}

// Is reports whether n is the nsqd with that data directory ID and HTTP address. The address decides
// only if one of the IDs is unknown.
func (n *Node) Is(id, address string) bool {
	if own := n.DataID(); own != "" && id != "" {
		return own == id
	}
	return n.Address == address
}

// DiskFailure returns why the nsqd leaves its messages to its replica, or "" if it serves them.
func (n *Node) DiskFailure() string {
	if own := n.Replication(); own != nil {
		return own.DiskFailure
	}
	return ""
}

// Responding returns the responding nsqd for which Node.Is holds, or nil.
func (v *View) Responding(id, address string) *Node {
	i := slices.IndexFunc(v.Nodes, func(n *Node) bool { return !n.Stale() && n.Is(id, address) })
	if i < 0 {
		return nil
	}
	return v.Nodes[i]
}

// Serving reports whether that nsqd responds and delivers its own messages.
func (v *View) Serving(id, address string) bool {
	n := v.Responding(id, address)
	return n != nil && n.DiskFailure() == ""
}

// DeadLetterAuthWarning returns a warning if p has a dead-letter topic that an auth server must allow
// to be replicated, and otherwise "". It reads the configuration of the primaries and replicas.
func (c *Client) DeadLetterAuthWarning(ctx context.Context, v *View, p *policy.Policy) string {
	if p == nil || p.DeadLetterTopic == "" || !slices.ContainsFunc(v.Nodes, func(n *Node) bool { return n.Replication() != nil }) {
		return ""
	}

	var asked []string
	for _, n := range v.Nodes {
		if !n.Stale() && n.Copies != nil && (n.Replication() != nil || len(n.Copies.Kept) > 0) {
			asked = append(asked, n.Address)
		}
	}

	servers := make([][]string, len(asked))
	onEach("nsqd", asked, func(address string) error {
		_, err := c.getJSON(ctx, address, "/config/auth_http_addresses", nil, 0, &servers[slices.Index(asked, address)])
		return err
	})

	var users []string
	for i, address := range asked {
		if len(servers[i]) > 0 {
			users = append(users, address)
		}
	}
	if users == nil {
		return ""
	}
	return fmt.Sprintf("The auth server of nsqd %s must allow --copies-auth-secret to publish to %s. "+
		"Otherwise, dead letters are not replicated.", format.List(users), p.DeadLetterTopic)
}

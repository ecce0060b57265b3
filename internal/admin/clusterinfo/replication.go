package clusterinfo

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"

	"nsqraft/internal/api/replicaset"
)

// Replica returns the nsqd that the registry lists as the best holder of a primary's messages. It fails if
// the registry knows no holder.
func (c *Client) Replica(ctx context.Context, lookupd, primary string) (replicaset.Member, error) {
	var status replicaset.Status
	err := c.do(ctx, lookupd, &request{path: "/replication", query: url.Values{"id": {primary}, "consistent": {"true"}},
		read: func(body io.Reader, _ http.Header) error { return json.NewDecoder(body).Decode(&status) }})
	if err == nil && len(status.Holders()) == 0 {
		err = errors.New("the registry lists no replica")
	}
	if err != nil {
		return replicaset.Member{}, wrapDaemonError(lookupd, err)
	}
	return status.Holders()[0], nil
}

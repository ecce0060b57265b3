package clusterinfo

import (
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/replicaset"
)

// Replica returns the nsqd that the registry lists as the best holder of a primary's messages. Its
// ID is empty for a primary of version 0.4.0 or earlier. It fails if the registry knows no holder.
func (c *Client) Replica(ctx context.Context, lookupd, primary string) (replicaset.Member, error) {
	get := func(path string, v any) error {
		return c.do(ctx, lookupd, &request{path: path, query: url.Values{"id": {primary}, "consistent": {"true"}},
			read: func(body io.Reader, _ http.Header) error { return json.NewDecoder(body).Decode(v) }})
	}
	var status replicaset.Status
	if get("/replication", &status) == nil && len(status.Holders()) > 0 {
		return status.Holders()[0], nil
	}
	var legacy cluster.Copy
	if err := get("/copies", &legacy); err != nil {
		return replicaset.Member{}, wrapDaemonError(lookupd, err)
	}
	return replicaset.Member{Address: legacy.Keeper}, nil
}

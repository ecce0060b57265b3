package tcp

import (
	"encoding/json"
	"time"

	"nsqraft/nsqd/internal/auth"
	"nsqraft/nsqd/internal/protocol"
)

// authenticate handles AUTH.
func (c *client) authenticate(params [][]byte) ([]byte, error) {
	if c.state() != stateInit {
		return nil, invalid("cannot AUTH in current state")
	}
	if len(params) != 1 {
		return nil, invalid("AUTH invalid number of parameters")
	}

	secret, err := c.readCommandBody("AUTH")
	if err != nil {
		return nil, err
	}
	if c.info.auth != nil && c.info.auth.Grants() > 0 {
		return nil, invalid("AUTH already set")
	}
	if !c.srv.security.Auth.Enabled() {
		return nil, protocol.Errorf("E_AUTH_DISABLED", "AUTH disabled")
	}

	state, err := c.queryAuth(string(secret))
	if err != nil {
		return nil, protocol.Errorf("E_AUTH_FAILED", "AUTH failed")
	}
	if state.Grants() == 0 {
		return nil, protocol.Errorf("E_UNAUTHORIZED", "AUTH no authorizations found")
	}

	answer, err := json.Marshal(struct {
		Identity        string `json:"identity"`
		IdentityURL     string `json:"identity_url"`
		PermissionCount int    `json:"permission_count"`
	}{state.Identity, state.IdentityURL, state.Grants()})
	if err != nil {
		return nil, protocol.Errorf("E_AUTH_ERROR", "AUTH error %v", err)
	}
	return answer, nil
}

// queryAuth asks an auth server for the permissions that secret grants, and caches them in the
// client.
func (c *client) queryAuth(secret string) (*auth.State, error) {
	state, err := c.srv.security.Auth.Query(c.srv.stopping, auth.Request{
		RemoteIP:   hostOf(c.conn.RemoteAddr().String()),
		TLS:        c.info.tls != nil,
		Secret:     secret,
		CommonName: c.commonName(),
	})
	if err != nil {
		c.srv.log.Warn("PROTOCOL(V2): [" + c.conn.RemoteAddr().String() + "] AUTH failed " + err.Error())
		return nil, err
	}
	c.mu.Lock()
	c.info.auth = state
	c.mu.Unlock()
	return state, nil
}

// commonName returns the common name of the client's certificate, or "" if it presented none.
func (c *client) commonName() string {
	if c.info.tls == nil || len(c.info.tls.PeerCertificates) == 0 {
		return ""
	}
	return c.info.tls.PeerCertificates[0].Subject.CommonName
}

// authorize returns an error unless the client may use command on the topic and channel. channel is
// empty for a publish.
func (c *client) authorize(command, topic, channel string) error {
	if !c.srv.security.Auth.Enabled() {
		return nil
	}
	state, err := c.permissions(command)
	if err == nil && !state.Allows(topic, channel) {
		err = protocol.Errorf("E_UNAUTHORIZED", "AUTH failed for %s on %q %q", command, topic, channel)
	}
	return err
}

// permissions returns the client's permissions, and refreshes them if they have expired. An auth server
// must be configured.
func (c *client) permissions(command string) (*auth.State, error) {
	state := c.info.auth
	if state == nil || state.Grants() == 0 {
		return nil, protocol.Errorf("E_AUTH_FIRST", "AUTH required before %s", command)
	}
	if time.Now().Before(state.Expires) {
		return state, nil
	}
	state, err := c.queryAuth(state.Secret)
	if err != nil {
		return nil, protocol.Errorf("E_AUTH_FAILED", "AUTH failed")
	}
	return state, nil
}

// authorizePeer returns an error unless the client may use a replication command, which requires
// the permission to publish to some topic. The command itself checks each topic that it touches.
func (c *client) authorizePeer(command string) error {
	if !c.srv.security.Auth.Enabled() {
		return nil
	}
	state, err := c.permissions(command)
	if err == nil && !state.Publishes() {
		err = protocol.Errorf("E_UNAUTHORIZED", "AUTH failed for %s: the secret may not publish to any topic", command)
	}
	return err
}

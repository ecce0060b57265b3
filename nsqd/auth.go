package nsqd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	netdial "nsqraft/internal/dial"
	"nsqraft/internal/mask"
)

// authServers is a client for the HTTP servers that authorize TCP clients. If none is configured,
// every client may do everything.
type authServers struct {
	dialer netdial.Dialer
	urls   []string
	post   bool
	client *http.Client
}

const (
	// maxAuthAnswer is the maximum size of an auth server's response, in bytes.
	maxAuthAnswer = 1 << 20
	// maxAuthTTL is the longest time for which a response is cached.
	maxAuthTTL = 365 * 24 * time.Hour
)

// newAuthServers returns a client for the auth servers in o. HTTPS servers are verified against the
// CAs in certs.
func newAuthServers(o *Options, certs *certificates) *authServers {
	a := &authServers{post: strings.EqualFold(o.AuthHTTPMethod, "post")}
	for _, address := range o.AuthHTTPAddresses {
		if !strings.Contains(address, "://") {
			address = "http://" + address + "/auth"
		}
		a.urls = append(a.urls, address)
	}
	bounded := func(ctx context.Context) (context.Context, context.CancelFunc) {
		if o.HTTPConnectTimeout <= 0 {
			return context.WithCancel(ctx)
		}
		return context.WithTimeout(ctx, o.HTTPConnectTimeout)
	}
	a.client = &http.Client{
		Timeout: o.HTTPRequestTimeout,
		Transport: &http.Transport{
			DialContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				ctx, cancel := bounded(ctx)
				defer cancel()
				return a.dialer.DialContext(ctx, network, address)
			},
			DialTLSContext: func(ctx context.Context, network, address string) (net.Conn, error) {
				ctx, cancel := bounded(ctx)
				defer cancel()
				return a.dialer.DialTLS(ctx, address, certs.client())
			},
		},
	}
	return a
}

func (a *authServers) enabled() bool { return len(a.urls) > 0 }

func (a *authServers) close() {
	if a != nil {
		a.client.CloseIdleConnections()
		a.dialer.Close()
	}
}

// authState is an auth server's response about one client.
type authState struct {
	secret      string // presented by the client in AUTH
	expires     time.Time
	identity    string
	identityURL string
	grants      []grant
}

// A grant gives permissions on the topics and channels that match its regular expressions. As in
// upstream nsqd, an expression matches anywhere in a name unless it is anchored.
type grant struct {
	topic       *regexp.Regexp
	channels    []*regexp.Regexp
	permissions []string
}

// authAnswer is the JSON response of an auth server.
type authAnswer struct {
	TTL            int    `json:"ttl"` // seconds
	Identity       string `json:"identity"`
	IdentityURL    string `json:"identity_url"`
	Authorizations []struct {
		Topic       string   `json:"topic"`
		Channels    []string `json:"channels"`
		Permissions []string `json:"permissions"`
	} `json:"authorizations"`
}

// parseAuth parses an auth server's response. The TTL counts from now.
func parseAuth(body []byte, now time.Time) (*authState, error) {
	var answer authAnswer
	if err := json.Unmarshal(body, &answer); err != nil {
		return nil, err
	}
	if answer.TTL <= 0 {
		return nil, fmt.Errorf("invalid TTL %d (must be >0)", answer.TTL)
	}
	ttl := time.Duration(min(answer.TTL, int(maxAuthTTL/time.Second))) * time.Second
	state := &authState{expires: now.Add(ttl), identity: answer.Identity, identityURL: answer.IdentityURL}
	for _, a := range answer.Authorizations {
		g := grant{permissions: a.Permissions}
		for _, p := range a.Permissions {
			if p != "subscribe" && p != "publish" {
				return nil, fmt.Errorf("unknown permission %s", p)
			}
		}
		var err error
		if g.topic, err = regexp.Compile(a.Topic); err != nil {
			return nil, fmt.Errorf("unable to compile topic %q: %w", a.Topic, err)
		}
		for _, channel := range a.Channels {
			re, err := regexp.Compile(channel)
			if err != nil {
				return nil, fmt.Errorf("unable to compile channel %q: %w", channel, err)
			}
			g.channels = append(g.channels, re)
		}
		state.grants = append(state.grants, g)
	}
	return state, nil
}

// allows reports whether the client may subscribe to the channel or, if channel is empty, publish
// to the topic.
func (s *authState) allows(topic, channel string) bool {
	need := "subscribe"
	if channel == "" {
		need = "publish"
	}
	return slices.ContainsFunc(s.grants, func(g grant) bool {
		return slices.Contains(g.permissions, need) && g.topic.MatchString(topic) &&
			slices.ContainsFunc(g.channels, func(re *regexp.Regexp) bool { return re.MatchString(channel) })
	})
}

// ask queries the auth servers in turn, starting at a random one, and returns the first valid
// response.
func (a *authServers) ask(ctx context.Context, query url.Values) (*authState, error) {
	var errs []error
	first := rand.IntN(len(a.urls))
	for i := range a.urls {
		address := a.urls[(first+i)%len(a.urls)]
		state, err := a.askOne(ctx, address, query)
		if err == nil {
			return state, nil
		}
		errs = append(errs, fmt.Errorf("auth server %s: %w", mask.Text(address), err))
	}
	return nil, errors.Join(errs...)
}

func (a *authServers) askOne(ctx context.Context, address string, query url.Values) (*authState, error) {
	request, err := a.request(ctx, address, query)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/vnd.nsq; version=1.0")
	response, err := a.client.Do(request)
	if wrapped, ok := errors.AsType[*url.Error](err); ok {
		err = wrapped.Err // drop the URL, which contains the client's secret
	}
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxAuthAnswer+1))
	switch {
	case err != nil:
		return nil, err
	case len(body) > maxAuthAnswer:
		return nil, fmt.Errorf("the response is longer than %d bytes", maxAuthAnswer)
	case response.StatusCode != http.StatusOK:
		return nil, fmt.Errorf("got response %s %q", response.Status, body[:min(len(body), 200)])
	}
	return parseAuth(body, time.Now())
}

func (a *authServers) request(ctx context.Context, address string, query url.Values) (*http.Request, error) {
	if a.post {
		body, err := json.Marshal(query)
		if err != nil {
			return nil, err
		}
		request, err := http.NewRequestWithContext(ctx, http.MethodPost, address, bytes.NewReader(body))
		if err == nil {
			request.Header.Set("Content-Type", "application/json")
		}
		return request, err
	}
	u, err := url.Parse(address)
	if err != nil {
		return nil, err
	}
	merged := u.Query()
	for key, values := range query {
		merged[key] = values
	}
	u.RawQuery = merged.Encode()
	return http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
}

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
	if c.about.auth != nil && len(c.about.auth.grants) > 0 {
		return nil, invalid("AUTH already set")
	}
	if !c.srv.auth.enabled() {
		return nil, refusal("E_AUTH_DISABLED", "AUTH disabled")
	}
	state, err := c.queryAuth(string(secret))
	if err != nil {
		return nil, refusal("E_AUTH_FAILED", "AUTH failed")
	}
	if len(state.grants) == 0 {
		return nil, refusal("E_UNAUTHORIZED", "AUTH no authorizations found")
	}
	answer, err := json.Marshal(struct {
		Identity        string `json:"identity"`
		IdentityURL     string `json:"identity_url"`
		PermissionCount int    `json:"permission_count"`
	}{state.identity, state.identityURL, len(state.grants)})
	if err != nil {
		return nil, refusal("E_AUTH_ERROR", "AUTH error %v", err)
	}
	return answer, nil
}

// queryAuth asks an auth server for the permissions that secret grants, and caches them in the
// client.
func (c *client) queryAuth(secret string) (*authState, error) {
	query := url.Values{
		"remote_ip":   {hostOf(c.conn.RemoteAddr().String())},
		"tls":         {strconv.FormatBool(c.about.tls != nil)},
		"secret":      {secret},
		"common_name": {c.commonName()},
	}
	state, err := c.srv.auth.ask(c.srv.stopping, query)
	if err != nil {
		c.srv.log.Warn("PROTOCOL(V2): [" + c.conn.RemoteAddr().String() + "] AUTH failed " + err.Error())
		return nil, err
	}
	state.secret = secret
	c.mu.Lock()
	c.about.auth = state
	c.mu.Unlock()
	return state, nil
}

// commonName returns the common name of the client's certificate, or "" if it presented none.
func (c *client) commonName() string {
	if c.about.tls == nil || len(c.about.tls.PeerCertificates) == 0 {
		return ""
	}
	return c.about.tls.PeerCertificates[0].Subject.CommonName
}

// authorize returns an error unless the client may use command on the topic and channel. channel is
// empty for a publish.
func (c *client) authorize(command, topic, channel string) error {
	if !c.srv.auth.enabled() {
		return nil
	}
	state, err := c.granted(command)
	if err == nil && !state.allows(topic, channel) {
		err = refusal("E_UNAUTHORIZED", "AUTH failed for %s on %q %q", command, topic, channel)
	}
	return err
}

// granted returns the client's permissions, and refreshes them if they have expired. An auth server
// must be configured.
func (c *client) granted(command string) (*authState, error) {
	state := c.about.auth
	if state == nil || len(state.grants) == 0 {
		return nil, refusal("E_AUTH_FIRST", "AUTH required before %s", command)
	}
	if time.Now().Before(state.expires) {
		return state, nil
	}
	state, err := c.queryAuth(state.secret)
	if err != nil {
		return nil, refusal("E_AUTH_FAILED", "AUTH failed")
	}
	return state, nil
}

// authorizeCopies returns an error unless the client may use a replication command. It checks only
// that the client is authenticated; KEEP also requires the publish permission for each topic that
// it replicates.
func (c *client) authorizeCopies(command string) error {
	if !c.srv.auth.enabled() {
		return nil
	}
	_, err := c.granted(command)
	return err
}

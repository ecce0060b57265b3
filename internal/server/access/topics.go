package access

import (
	"crypto/x509"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"nsqraft/internal/api/cluster"
	"nsqraft/internal/api/policy"
	"nsqraft/internal/server/clientwatch"
	"nsqraft/internal/server/tlsconfig"
)

// EnforceKey is the key in an --auth-file that makes nsqd enforce topic permissions.
const EnforceKey = "enforce_topic_permissions"

// An Action is a use of a topic. Its value is the key of its list in an --auth-file.
type Action string

// The values of Action.
const (
	Publish   Action = "publish"
	Subscribe Action = "subscribe"
)

var actions = []Action{Publish, Subscribe}

// Topics holds a user's topic permissions as patterns; see policy.MatchPattern. A nil list is absent
// from the file.
type Topics struct {
	Publish   []string `toml:"publish"`
	Subscribe []string `toml:"subscribe"`
}

// Patterns returns the list for an action.
func (t Topics) Patterns(action Action) []string {
	if action == Publish {
		return t.Publish
	}
	return t.Subscribe
}

// Listed reports whether either list is present, even if it is empty.
func (t Topics) Listed() bool { return t.Publish != nil || t.Subscribe != nil }

// Validate returns an error if a pattern is malformed, or if the lists would have no effect on a user
// with that role.
func (t Topics) Validate(role Role) error {
	switch {
	case t.Listed() && role < Publisher:
		return fmt.Errorf("role %s can neither publish nor subscribe; topic permissions require role publisher, also for consumers", role)
	case t.Listed() && role > Publisher:
		return fmt.Errorf("role %s has access to all topics; topic permissions require role publisher", role)
	}
	for _, action := range actions {
		for _, pattern := range t.Patterns(action) {
			if err := policy.ValidatePattern(pattern); err != nil {
				return fmt.Errorf("%s: %w", action, err)
			}
		}
	}
	return nil
}

func validateTopics(users *Users[Role]) error {
	if role := users.Anonymous; users.EnforceTopics && role != nil && *role > Viewer {
		return fmt.Errorf(`anonymous clients cannot have role %s with %s; remove anonymous, or set it to "viewer"`, role, EnforceKey)
	}
	for _, name := range slices.Sorted(maps.Keys(users.Users)) {
		u := users.Users[name]
		if err := u.Validate(*u.Role); err != nil {
			return fmt.Errorf("user %s: %w", name, err)
		}
	}
	return nil
}

// EnforcesTopics reports whether the file sets EnforceKey.
func (g *Guard) EnforcesTopics() bool { return g != nil && g.users.Load().EnforceTopics }

// closesTCP reports whether users, without enforcing topic permissions, require a verified certificate of TCP clients.
// A file that rejects anonymous clients does, unless it sets EnforceKey to false or an auth server decides.
func (g *Guard) closesTCP(users *Users[Role]) bool {
	return users.Anonymous == nil && !users.topicsStated && !g.config.HasAuthServer
}

// A TopicDenial is the refusal of a publish or a subscription.
type TopicDenial struct {
	Reason string // the explanation for the client

	// TopicOnly states that the client is an authenticated user with role publisher, and lacks only this topic.
	TopicOnly bool

	name  string // of the user, or else of the certificate; "" if the client has neither
	cause cluster.RefusalReason
	topic string
}

// Refusal returns the record of the denial for the client at address.
func (d *TopicDenial) Refusal(address string) clientwatch.Refusal {
	return clientwatch.Refusal{Name: d.name, Verified: d.name != "", Reason: d.cause, Topic: d.topic, Address: address}
}

// A TopicChecker checks the topic permissions of one connection. It identifies the client only once
// for each version of the file. The zero value is ready to use. It is not safe for concurrent use.
type TopicChecker struct {
	// The inputs of the last identification.
	users     *Users[Role]
	presented Credentials

	name string
	user *User[Role] // nil if the credentials are unknown
}

// Check returns nil if g allows the action on topic to a client with the presented credentials. It
// takes no lock. Once the client is identified, it allocates only for a denial.
func (c *TopicChecker) Check(g *Guard, presented Credentials, action Action, topic string) *TopicDenial {
	if g == nil {
		return nil
	}
	users := g.users.Load()
	if !users.EnforceTopics && (presented.Certificate != nil || !g.closesTCP(users)) {
		return nil
	}
	if c.users != users || c.presented != presented {
		c.identify(users, presented)
	}

	matches := func(pattern string) bool { return policy.MatchPattern(pattern, topic) }
	if c.user != nil && (*c.user.Role > Publisher || slices.ContainsFunc(c.user.Patterns(action), matches)) {
		return nil
	}
	return c.denial(action, topic)
}

func (c *TopicChecker) identify(users *Users[Role], presented Credentials) {
	*c = TopicChecker{users: users, presented: presented}
	if presented.Token != "" {
		// Otherwise a removed token would gain the topics of the proxy that forwards it.
		presented.Certificate = nil
	}
	if name, _, known := presented.identify(users); known {
		c.name, c.user = name, users.Users[name]
	}
}

func (c *TopicChecker) denial(action Action, topic string) *TopicDenial {
	d := &TopicDenial{name: c.name, cause: cluster.PublishDenied, topic: topic}
	if action == Subscribe {
		d.cause = cluster.SubscribeDenied
	}
	certificate := c.presented.Certificate
	if c.user == nil && certificate != nil {
		d.name = tlsconfig.NameOf(certificate)
	}

	switch {
	case c.user != nil && *c.user.Role < Publisher:
		d.Reason = fmt.Sprintf("role publisher is required, but %s has role %s", c.name, c.user.Role)
	case c.user != nil:
		d.Reason = fmt.Sprintf("user %s may not %s to topic %s", c.name, action, topic)
		d.TopicOnly = true
	case c.presented.Token != "":
		d.Reason, d.cause = "the token is unknown", cluster.TokenUnknown
	case certificate != nil:
		d.Reason = errUnknownCertificate(certificate).Error()
	case !c.users.EnforceTopics:
		d.Reason = "a verified client certificate is required, because nsqd's --auth-file rejects anonymous clients; " +
			"to admit every TCP client, add " + EnforceKey + " = false as its first line"
	default:
		d.Reason = "a verified client certificate is required"
	}
	return d
}

// CheckPublish returns nil if the sender of r may publish to topic, and logs a denial. c is the
// sender's verified certificate, or nil.
func (g *Guard) CheckPublish(r *http.Request, c *x509.Certificate, topic string) *TopicDenial {
	if !g.EnforcesTopics() {
		return nil
	}
	denial := new(TopicChecker).Check(g, credentialsOf(r, c), Publish, topic)
	if denial != nil {
		g.config.Log.Warn("access denied", "method", r.Method, "path", r.URL.Path, "remote", r.RemoteAddr, "reason", denial.Reason)
	}
	return denial
}

// RoleRefusal returns the record of a publish that CheckRequest has denied. g must not be nil. c is the
// sender's verified certificate, or nil.
func (g *Guard) RoleRefusal(r *http.Request, c *x509.Certificate) clientwatch.Refusal {
	var checker TopicChecker
	checker.identify(g.users.Load(), credentialsOf(r, c))
	return checker.denial(Publish, r.URL.Query().Get("topic")).Refusal(r.RemoteAddr)
}

package auth

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"time"
)

// maxTTL is the longest time for which a response is cached.
const maxTTL = 365 * 24 * time.Hour

// A State is an auth server's response about one client. It is read-only.
type State struct {
	Secret      string    // presented by the client in AUTH
	Expires     time.Time // the auth server must be queried again from this time on
	Identity    string
	IdentityURL string

	grants []grant
}

// Grants returns the number of authorizations in the response.
func (s *State) Grants() int { return len(s.grants) }

// A grant gives permissions on the topics and channels that match its regular expressions. As in
// upstream nsqd, an expression matches anywhere in a name unless it is anchored.
type grant struct {
	topic       *regexp.Regexp
	channels    []*regexp.Regexp
	permissions []string
}

// response is the JSON response of an auth server.
type response struct {
	TTL            int    `json:"ttl"` // seconds
	Identity       string `json:"identity"`
	IdentityURL    string `json:"identity_url"`
	Authorizations []struct {
		Topic       string   `json:"topic"`
		Channels    []string `json:"channels"`
		Permissions []string `json:"permissions"`
	} `json:"authorizations"`
}

// parse parses an auth server's response. The TTL counts from now.
func parse(body []byte, now time.Time) (*State, error) {
	var decoded response
	if err := json.Unmarshal(body, &decoded); err != nil {
		return nil, err
	}
	if decoded.TTL <= 0 {
		return nil, fmt.Errorf("invalid TTL %d (must be >0)", decoded.TTL)
	}

	ttl := time.Duration(min(decoded.TTL, int(maxTTL/time.Second))) * time.Second
	state := &State{Expires: now.Add(ttl), Identity: decoded.Identity, IdentityURL: decoded.IdentityURL}
	for _, a := range decoded.Authorizations {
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

// Publishes reports whether any authorization includes the permission to publish.
func (s *State) Publishes() bool {
	return slices.ContainsFunc(s.grants, func(g grant) bool { return slices.Contains(g.permissions, "publish") })
}

// Allows reports whether the client may subscribe to the channel or, if channel is empty, publish
// to the topic.
func (s *State) Allows(topic, channel string) bool {
	need := "subscribe"
	if channel == "" {
		need = "publish"
	}
	return slices.ContainsFunc(s.grants, func(g grant) bool {
		return slices.Contains(g.permissions, need) && g.topic.MatchString(topic) &&
			slices.ContainsFunc(g.channels, func(re *regexp.Regexp) bool { return re.MatchString(channel) })
	})
}

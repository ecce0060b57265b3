package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"nsqraft/fsm"
	"nsqraft/internal/api/cluster"
	"nsqraft/internal/server/httpapi"
	"nsqraft/lookupd/internal/presence"
)

// An author is the client of a request, as the member has identified it. Every audit log entry and silence
// that a client writes gets its identity from here.
type author struct {
	checked bool   // the member has an --auth-file, so the name in a request does not identify the client
	user    string // the name in --auth-file; "": anonymous
	address string // IP address
}

func (s *Server) authorOf(r *http.Request) author {
	return author{checked: s.rules.HasUsers(), user: s.rules.UserOf(r), address: presence.Host(r.RemoteAddr)}
}

// identity returns an Event with only User and ForUser, for a request that names the user claimed.
func (au author) identity(claimed string) cluster.Event {
	if !au.checked {
		return cluster.Event{User: claimed}
	}
	e := cluster.Event{User: fmt.Sprintf("%.50s", au.user)} // keeps a policy's entry within fsm.MaxEntry
	if claimed != au.user {
		e.ForUser = claimed
	}
	return e
}

// signEntry returns an audit log entry, a JSON object, with the author's identity. With an --auth-file, its
// text begins with the author too, for the readers that display only the text.
func (au author) signEntry(entry []byte) ([]byte, error) {
	return au.sign(entry, fsm.MaxEntry, "text", func(n note) {
		claimed := n.take("user")
		who := au.identity(claimed)
		n.set("user", who.User)
		n.set("for_user", who.ForUser)
		name := cmp.Or(who.Actor(), cluster.Anonymous)
		text := n.take("text")
		if action, ok := strings.CutPrefix(text, claimed+" "); ok && claimed != "" {
			text = name + " " + action
		} else if text != "" {
			text = name + " reported: " + text
		}
		n.set("text", text)
	})
}

// signSilence returns a silence, a JSON object, with the author's identity.
func (au author) signSilence(silence []byte) ([]byte, error) {
	return au.sign(silence, fsm.MaxNotice, "why", func(n note) {
		n.set("by", cmp.Or(au.identity(n.take("by")).Actor(), cluster.Anonymous))
	})
}

// sign adds the author's address to body, and calls addUser if the member has an --auth-file. A client may
// use all of most bytes, so sign makes space by omitting results and shortening the string with the key prose.
func (au author) sign(body []byte, most int, prose string, addUser func(note)) ([]byte, error) {
	var n note
	if json.Unmarshal(body, &n) != nil {
		return nil, errInvalidNote
	}
	remote, via := n.take("remote_ip"), au.address // nsqadmin passes on the address of its own client
	if remote == "" {
		remote, via = au.address, ""
	}
	n.set("remote_ip", remote)
	n.set("via_ip", via)
	if au.checked {
		addUser(n)
	}
	for {
		signed := encodeCompactly(n)
		switch {
		case len(signed) <= most:
			return signed, nil
		case n.dropResult() || n.shorten(prose):
		case au.checked:
			return nil, httpapi.NewError(http.StatusRequestEntityTooLarge,
				fmt.Sprintf("BODY_TOO_BIG: the body must be at most %d bytes, including the user and address that the member adds", most))
		default:
			return body, nil // there is no verified name to record
		}
	}
}

// A note is the JSON object of an audit log entry or a silence. It keeps keys that this version does not know.
type note map[string]json.RawMessage

// take removes key and returns its value, or "" if that is not a string. It ignores case, as the readers of
// notes do.
func (n note) take(key string) (value string) {
	for _, k := range slices.Sorted(maps.Keys(n)) {
		if strings.EqualFold(k, key) {
			json.Unmarshal(n[k], &value) // other types leave value unchanged
			delete(n, k)
		}
	}
	return value
}

// set replaces the value of key. An empty value removes it.
func (n note) set(key, value string) {
	n.take(key)
	if value != "" {
		n[key] = encodeCompactly(value)
	}
}

// dropResult removes the last element of "results", and reports whether there was one.
func (n note) dropResult() bool {
	var results []json.RawMessage
	if json.Unmarshal(n["results"], &results) != nil || len(results) == 0 {
		return false
	}
	n["results"] = encodeCompactly(results[:len(results)-1])
	return true
}

// shorten removes the last eighth of a string, and reports whether it was long enough. The author's name at
// its start remains.
func (n note) shorten(key string) bool {
	const shortest = 100
	var text string
	if json.Unmarshal(n[key], &text) != nil {
		return false
	}
	runes := []rune(text)
	if len(runes) <= shortest {
		return false
	}
	n.set(key, string(runes[:len(runes)*7/8])+"…")
	return true
}

// encodeCompactly encodes value without the escapes for HTML, which could exceed the size limit of a note.
func encodeCompactly[T note | policyEvent | string | []json.RawMessage](value T) []byte {
	var b bytes.Buffer
	encoder := json.NewEncoder(&b)
	encoder.SetEscapeHTML(false)
	encoder.Encode(value) // cannot fail for these types
	return bytes.TrimSpace(b.Bytes())
}

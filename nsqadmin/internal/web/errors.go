package web

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/agnivade/levenshtein"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/server/access"
	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
	"nsqraft/nsqadmin/internal/backend"
)

// An errorPage is the content of an error page.
type errorPage struct {
	Text   string // what failed, in plain words
	Do     string
	Advice []string
	Raw    string // the API error code
	Likes  string // "topics"
	Meant  []suggestion
	Create string // a topic that the page offers to create; "": none
}

type suggestion struct {
	Name string
	Path []string
}

// errorTexts maps API error codes to a description and a remedy.
var errorTexts = map[string][2]string{
	"FORBIDDEN": {"Permission denied.",
		"Your role does not allow this action. Ask an admin; roles are set with --admin-user and --auth-file."},
	"MESSAGE_VIEW_DISABLED": {"Message viewing is disabled.", "nsqadmin runs with --disable-message-view."},
	"BODY_TOO_BIG":          {"The request is too large.", "Forms are limited to 1 MiB. Publish larger messages directly to nsqd."},
	"INVALID_REQUEST":       {"The request cannot be read.", "Go back and try again."},
	"INVALID_TOPIC": {"Invalid topic name.",
		"Use 1 to 64 letters, digits, dots, dashes and underscores. The name may end in #ephemeral."},
	"INVALID_CHANNEL": {"Invalid channel name.",
		"Use 1 to 64 letters, digits, dots, dashes and underscores. The name may end in #ephemeral."},
	"TOPIC_NOT_FOUND":   {"There is no such topic.", "It may have been deleted."},
	"CHANNEL_NOT_FOUND": {"There is no such channel.", "It may have been deleted."},
	"NODE_NOT_FOUND":    {"There is no such nsqd.", "It may have stopped or unregistered."},
	"MESSAGE_NOT_FOUND": {"The message is no longer queued.", "It was finished, deleted or moved."},
	"MESSAGE_UNAVAILABLE": {"The nsqd did not return the message.",
		"Go back and reload the list, which shows the cause if the nsqd still fails."},
	"INVALID_FILTER": {"Invalid filter or page.", "Go back and use the form and the links of the list."},
	"INVALID_ACTION": {"There is no such action.", "Go back and use one of the buttons."},
	"CROSS_ORIGIN": {"Cross-origin request rejected.",
		"nsqadmin accepts actions only from its own pages and from trusted origins."},
	"UNAUTHORIZED": {"You are not logged in.",
		"The user name or password is missing or wrong. Users are defined in the --auth-file."},
	"LOGGED_OUT":         {"You are logged out.", "If the browser asks for a password, cancel the prompt."},
	"TOO_MANY_LOGINS":    {"Too many concurrent logins.", "Try again in a few seconds."},
	"TOO_MANY_PEEKS":     {"Too many concurrent requests to view messages.", "Try again in a few seconds."},
	"INTERNAL_ERROR":     {"Internal error.", "See the nsqadmin log for the cause."},
	"METHOD_NOT_ALLOWED": {"HTTP method not allowed.", "Go back and use one of the links."},
}

// WriteError responds to an identified client with the error page for err.
func (p *Pages) WriteError(w http.ResponseWriter, r *http.Request, err error) {
	if e, ok := errors.AsType[*httpapi.Error](err); ok {
		maps.Copy(w.Header(), e.Header)
	}
	p.render(w, r, p.failure(r, err))
}

// failure returns the error page for err.
func (p *Pages) failure(r *http.Request, err error) *page {
	e, ok := errors.AsType[*httpapi.Error](err)
	if !ok {
		e = httpapi.NewError(http.StatusInternalServerError, "INTERNAL_ERROR")
	}
	f := errorPageOf(e)
	return &page{Template: "error", Title: f.Text, Status: e.Status, Frozen: true, Data: f}
}

// errorPageOf returns the description and remedy for an API error.
func errorPageOf(e *httpapi.Error) *errorPage {
	f := &errorPage{Text: "The request failed.", Do: "Try again. If the error persists, check the nsqadmin log.", Raw: e.Text}
	if words, ok := errorTexts[e.Text]; ok {
		f.Text, f.Do = words[0], words[1]
	} else if reason := e.Header.Get(access.ReasonHeader); reason != "" {
		f.Text = "Permission denied: " + reason + "."
		f.Do = "Add your address, and the host name in this page's URL, to that flag. " +
			"Behind a proxy, define users with --auth-file or --admin-user instead."
	} else if e.Status == http.StatusBadRequest {
		f.Text, f.Do = "Invalid request.", "Go back and correct the input."
	} else if e.Status == http.StatusBadGateway {
		f.Text, f.Do = "The request failed on every daemon.", "Check the state of the nsqds and nsqlookupds, then try again."
	}
	return f
}

// notFound returns the 404 page for an object of type what. It suggests similar entries of
// names, which lists the existing objects.
func (p *Pages) notFound(what, name string, names []string, path func(name string) []string) *page {
	f := &errorPage{
		Text:  fmt.Sprintf("There is no %s called %s.", what, cutText(100, name)),
		Do:    "It may have been deleted, or the URL may be wrong.",
		Likes: what + "s",
		Raw:   strings.ToUpper(what) + "_NOT_FOUND",
	}
	if what == "nsqd" {
		f.Raw = "NODE_NOT_FOUND"
	}
	for _, like := range similarNames(name, names) {
		f.Meant = append(f.Meant, suggestion{like, path(like)})
	}
	return &page{Template: "error", Title: "No such " + what, Status: http.StatusNotFound, Data: f}
}

const (
	viewWait  = time.Second     // how long a detail page waits for the first poll
	lookAgain = 2 * time.Second // reload interval of the page from notPolledYet
)

// view returns the newest View for a detail page. Just after startup it waits for the first
// poll, so that an existing object is not reported as missing.
func (p *Pages) view(r *http.Request) *clusterinfo.View {
	ctx, cancel := context.WithTimeout(r.Context(), viewWait)
	defer cancel()
	return p.src.FirstView(ctx)
}

// noDaemonResponded reports whether no daemon in v has ever responded.
func noDaemonResponded(v *clusterinfo.View) bool {
	return !slices.ContainsFunc(v.Lookupds, func(l *clusterinfo.Lookupd) bool { return !l.AnsweredAt.IsZero() }) &&
		!slices.ContainsFunc(v.Nodes, func(n *clusterinfo.Node) bool { return !n.StatsAt.IsZero() })
}

// notPolledYet returns the page for an object whose existence is not known yet. The page reloads
// itself.
func (p *Pages) notPolledYet(what, name, nav, why string) *page {
	f := &errorPage{
		Text:  fmt.Sprintf("It is not known yet whether there is a %s called %s.", what, cutText(100, name)),
		Do:    why + " This page reloads automatically.",
		Likes: what + "s",
		Raw:   "NOT_KNOWN_YET",
	}
	if what == "nsqd" {
		f.Text = strings.Replace(f.Text, "a nsqd", "an nsqd", 1)
	}
	return &page{Template: "error", Title: "Waiting for data", Nav: nav, Status: http.StatusServiceUnavailable, Again: lookAgain, Data: f}
}

// unknownPath handles every path that matches no page.
func (p *Pages) unknownPath(w http.ResponseWriter, r *http.Request) (*page, error) {
	all := []string{"topics", "channels", "policies", "nodes", "cluster", "lookup", "counter", "activity", "find", "config"}
	first, _, _ := strings.Cut(strings.Trim(strings.TrimPrefix(r.URL.Path, p.base), "/"), "/")
	pg := p.notFound("page", r.URL.Path, nil, nil)
	f := pg.Data.(*errorPage)
	f.Raw, f.Do = "NOT_FOUND", "Choose a page from the menu above."
	for _, like := range similarNames(first, all) {
		f.Meant = append(f.Meant, suggestion{like, []string{like}})
	}
	return pg, nil
}

// similarNames returns up to five of names that are similar to name, closest first.
func similarNames(name string, names []string) []string {
	const most = 5
	type match struct {
		name string
		far  int
	}

	var found []match
	want := strings.ToLower(name)
	if len(want) > 200 {
		return nil
	}

	limit := max(2, len(want)/3)
	for _, n := range names {
		have := strings.ToLower(n)
		switch {
		case len(want) > 2 && (strings.Contains(have, want) || (strings.Contains(want, have) && len(have) > 2)):
			found = append(found, match{n, 1})
		case abs(int64(len(have)-len(want))) <= int64(limit):
			if d := levenshtein.ComputeDistance(want, have); d <= limit {
				found = append(found, match{n, d})
			}
		}
	}

	slices.SortStableFunc(found, func(a, b match) int { return cmp.Compare(a.far, b.far) })
	out := make([]string, 0, most)
	for _, m := range found[:min(len(found), most)] {
		out = append(out, m.name)
	}
	return out
}

// RefusalPage renders the error page for an unidentified client. It reveals nothing about the
// cluster. base is the base path without a trailing slash.
func RefusalPage(base string, r *http.Request, e *httpapi.Error) []byte {
	f := errorPageOf(e)
	login := ""
	switch e {
	case backend.ErrCrossOrigin:
		f.Advice = originAdvice(r)
	case auth.ErrUnauthorized:
		login = base + "/login?" + url.Values{"back": {r.URL.RequestURI()}}.Encode()
	case auth.ErrLoggedOut:
		login = base + "/login"
	}
	if e.Status == http.StatusNotFound {
		f.Text = "There is no such page."
		f.Do = "nsqadmin runs with --base-path=" + cmp.Or(base, "/") + ". " +
			"A reverse proxy must keep this prefix in the paths that it forwards."
	}
	var b bytes.Buffer
	if err := templates()["refused"].ExecuteTemplate(&b, "refused", struct {
		*errorPage
		Base, Assets, LogIn string
	}{f, base, assetVersion(), login}); err != nil {
		return []byte(e.Text) // only a mistake in the template leads here
	}
	return b.Bytes()
}

// originAdvice explains how to fix a rejected cross-origin request that came from nsqadmin's
// own page.
func originAdvice(r *http.Request) []string {
	origin := r.Header.Get("Origin")
	if u, err := url.Parse(origin); err != nil || u.Host == "" {
		return []string{"Open nsqadmin directly and repeat the action."}
	}
	return []string{
		"The request came from " + origin + ", but its Host header is " + r.Host + ".",
		"If " + origin + " is your nsqadmin address, a proxy is changing the Host header. " +
			"Configure the proxy to preserve it (nginx: proxy_set_header Host $http_host;), " +
			"or start nsqadmin with --trusted-origin=" + origin + ".",
		"Otherwise, another site attempted an action in nsqadmin. Nothing was changed.",
	}
}

package nsqadmin

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/auth"
)

// An errorWriter sends the error responses that neither the API router nor a page produces.
type errorWriter struct {
	base string // the base path without a trailing slash
}

// write sends an error response outside the routers: a page to browsers, and the API's JSON
// format to other clients.
func (ew errorWriter) write(w http.ResponseWriter, r *http.Request, err error) {
	e, ok := errors.AsType[*httpapi.Error](err)
	if !ok {
		e = errPanic
	}
	header := w.Header()
	maps.Copy(header, e.Header)
	var body []byte
	if strings.Contains(r.Header.Get("Accept"), "text/html") {
		header.Set("Content-Type", "text/html; charset=utf-8")
		header.Set("Content-Security-Policy", contentPolicy)
		header.Set("Cache-Control", "no-store")
		body = ew.page(r, e)
	} else {
		header["X-Nsq-Content-Type"] = []string{"nsq; version=1.0"}
		header.Set("Content-Type", "application/json; charset=utf-8")
		body, _ = json.Marshal(map[string]string{"message": e.Text}) // a string always has an encoding
	}
	w.WriteHeader(e.Status)
	w.Write(body) // an error means that the client has gone
}

// page renders the error page for an unidentified client. It reveals nothing about the
// cluster.
func (ew errorWriter) page(r *http.Request, e *httpapi.Error) []byte {
	f, login := errorPageOf(e), ""
	switch e {
	case errCrossOrigin:
		f.Advice = originAdvice(r)
	case auth.ErrUnauthorized:
		login = ew.base + "/login?" + url.Values{"back": {r.URL.RequestURI()}}.Encode()
	case auth.ErrLoggedOut:
		login = ew.base + "/login"
	}
	if e.Status == http.StatusNotFound {
		f.Text, f.Do = "There is no such page.", "nsqadmin runs with --base-path="+cmp.Or(ew.base, "/")+". A reverse proxy must keep this prefix in the paths that it forwards."
	}
	var b bytes.Buffer
	if err := templates["refused"].ExecuteTemplate(&b, "refused", struct {
		*errorPage
		Base, Assets, LogIn string
	}{f, ew.base, assetVersion, login}); err != nil {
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
		"If " + origin + " is your nsqadmin address, a proxy is changing the Host header. Configure the proxy to preserve it (nginx: proxy_set_header Host $http_host;), or start nsqadmin with --trusted-origin=" + origin + ".",
		"Otherwise, another site attempted an action in nsqadmin. Nothing was changed.",
	}
}

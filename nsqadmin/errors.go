package nsqadmin

import (
	"encoding/json"
	"errors"
	"maps"
	"net/http"
	"strings"

	"nsqraft/internal/server/httpapi"
	"nsqraft/nsqadmin/internal/web"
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
		body = web.RefusalPage(ew.base, r, e)
	} else {
		header["X-Nsq-Content-Type"] = []string{"nsq; version=1.0"}
		header.Set("Content-Type", "application/json; charset=utf-8")
		body, _ = json.Marshal(map[string]string{"message": e.Text}) // a string always has an encoding
	}
	w.WriteHeader(e.Status)
	w.Write(body) // an error means that the client has gone
}

package httpapi

import "net/http"

// Upgrade makes a GET route whose handler takes over the connection. The handler may return
// an error only before it has done so; the error is answered in the V1 form.
func (rt *Router) Upgrade(pattern string, h func(http.ResponseWriter, *http.Request) error) {
	rt.handle(http.MethodGet, pattern, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := h(w, r); err != nil {
			rt.respondError(w, r, err, true)
		}
	}))
}

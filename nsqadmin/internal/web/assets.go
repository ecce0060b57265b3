package web

import (
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"maps"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
)

//go:embed assets templates
var embedded embed.FS

var (
	assetBody    = sync.OnceValue(minifyAssets)
	assetVersion = sync.OnceValue(hashAssets)
)

// assets maps the files that browsers load to their content types.
var assets = map[string]string{
	"app.css":  "text/css; charset=utf-8",
	"app.js":   "text/javascript; charset=utf-8",
	"icon.svg": "image/svg+xml",
}

// commentsAndIndent matches the comments and indentation of the script and the stylesheet. In
// those files, two slashes surrounded by spaces always start a comment.
var commentsAndIndent = regexp.MustCompile(`(?m)(^|[ \t]+)// .*$|/\*[^*]*\*/|^\s+`)

// cssSpaces removes insignificant spaces from a stylesheet.
var cssSpaces = strings.NewReplacer(" { ", "{", " }", "}", "; ", ";", ": ", ":", ", ", ",")

// minifyAssets returns the minified assets, keyed by name.
func minifyAssets() map[string][]byte {
	bodies := make(map[string][]byte)
	for name := range assets {
		body, err := embedded.ReadFile("assets/" + name)
		if err != nil {
			panic(err)
		}
		body = commentsAndIndent.ReplaceAll(body, nil)
		if path.Ext(name) == ".css" {
			body = []byte(cssSpaces.Replace(string(body)))
		}
		bodies[name] = body
	}
	return bodies
}

func hashAssets() string {
	h := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(assetBody())) {
		h.Write(assetBody()[name])
	}
	return hex.EncodeToString(h.Sum(nil)[:6])
}

// asset serves one of assets. Asset URLs include the content version in their query, so a
// response for the current version may be cached forever. Assets from --dev-static-dir can
// change and are always revalidated.
func (p *Pages) asset(w http.ResponseWriter, r *http.Request, name string) {
	kind, ok := assets[name]
	if !ok {
		http.NotFound(w, r)
		return
	}
	dir := p.cfg.StaticDir
	body := assetBody()[name]
	if dir != "" {
		var err error
		if body, err = os.ReadFile(filepath.Join(dir, name)); err != nil {
			http.NotFound(w, r)
			return
		}
	}
	h := w.Header()
	h.Set("Content-Type", kind)
	h.Set("Cache-Control", "no-cache")
	if dir == "" && r.URL.Query().Get("v") == assetVersion() {
		h.Set("Cache-Control", "public, max-age=31536000, immutable")
	}
	w.Write(body) // an error means that the client has gone
}

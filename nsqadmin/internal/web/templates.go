package web

import (
	"fmt"
	"html/template"
	"io/fs"
	"path"
	"strings"
	"sync"
	"time"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
	"nsqraft/internal/admin/health"
	"nsqraft/nsqadmin/internal/backend"
)

// templates parses on first use, so that nsqctl, which links this package, starts quickly.
var templates = sync.OnceValue(parse)

// parse returns a template for each page, combined with the layout.
func parse() map[string]*template.Template {
	layout := template.Must(template.New("").Funcs(functions).ParseFS(embedded, "templates/layout.html", "templates/parts.html"))
	files, err := fs.Glob(embedded, "templates/*.html")
	if err != nil {
		panic(err)
	}
	out := map[string]*template.Template{}
	for _, file := range files {
		name := strings.TrimSuffix(path.Base(file), ".html")
		if name != "layout" && name != "parts" {
			out[name] = template.Must(template.Must(layout.Clone()).ParseFS(embedded, file))
			unindent(out[name])
		}
	}
	return out
}

// functions are the functions available to templates.
var functions = template.FuncMap{
	"int":      formatInteger,
	"num":      number,
	"rate":     format.Rate,
	"signed":   format.SignedRate,
	"size":     formatSize,
	"span":     format.Span,
	"latency":  format.Latency,
	"quantile": format.Quantile,
	"unit":     withUnit,
	"count":    formatCount,
	"list":     format.List,
	"when":     when,
	"day":      func(t time.Time) string { return t.UTC().Format("Monday 2 January 15:04 UTC") },
	"ms":       func(ms int64) time.Duration { return time.Duration(ms) * time.Millisecond },
	"micro":    func(us uint64) time.Duration { return time.Duration(us) * time.Microsecond },
	"msfloat":  func(ms float64) string { return format.Latency(ms * 1e6) },
	"hash":     func(h string) string { return h[:min(len(h), 8)] },
	"args":     func(values ...any) []any { return values },
	"icon":     icon,
	"address":  address,
	"old":      staleStatsNotes,
	"cut":      cutText,
	"code":     withCode,
	"check":    checkStatus,
	"bytes":    backlogSize,
	"settings": policySettings,
}

// address formats host:port so that a line break can occur before the port but not within it.
func address(text string) template.HTML {
	host, port := text, ""
	if i := strings.LastIndexByte(text, ':'); i >= 0 {
		host, port = text[:i], text[i:]
	}
	return template.HTML(template.HTMLEscapeString(host) + `<wbr><span class="port">` + template.HTMLEscapeString(port) + `</span>`)
}

// icon refers to a symbol of the layout.
func icon(name any) template.HTML {
	return template.HTML(`<svg class="i" aria-hidden="true"><use href="#i-` + template.HTMLEscapeString(fmt.Sprint(name)) + `"/></svg>`)
}

// withUnit formats a number with its unit in smaller type. An unknown number gets no unit.
func withUnit(number, unit string) template.HTML {
	if number == format.Unknown || unit == "" {
		return template.HTML(template.HTMLEscapeString(number))
	}
	return template.HTML(template.HTMLEscapeString(number) + "<small>" + template.HTMLEscapeString(unit) + "</small>")
}

func toInt64(v any) int64 {
	switch n := v.(type) {
	case int:
		return int64(n)
	case int32:
		return int64(n)
	case int64:
		return n
	case uint64:
		return int64(n)
	case uint16:
		return int64(n)
	case uint32:
		return int64(n)
	}
	panic(fmt.Sprintf("%T is no integer", v))
}

func formatInteger(v any) string {
	if n, ok := v.(uint64); ok {
		return format.Integer(n)
	}
	return format.Integer(toInt64(v))
}

func formatSize(v any) string {
	if n, ok := v.(uint64); ok {
		return format.Bytes(n)
	}
	return format.Bytes(toInt64(v))
}

func formatCount(v any, noun string) string { return format.Count(toInt64(v), noun) }

// number formats an integer for a table. It is exact below one million, and otherwise
// abbreviated with the exact value as a tooltip.
func number(v any) template.HTML {
	n := toInt64(v)
	if abs(n) < 1e6 {
		return template.HTML(format.Integer(n))
	}
	return template.HTML(`<span title="` + format.Integer(n) + `">` + format.Short(float64(n)) + `</span>`)
}

// when formats a time of day in UTC. The script converts it to local time.
func when(t time.Time) template.HTML {
	if t.IsZero() {
		return format.Unknown
	}
	u := t.UTC()
	return template.HTML(fmt.Sprintf(`<time datetime="%s" title="%s UTC">%s</time>`,
		u.Format(time.RFC3339Nano), u.Format("2006-01-02 15:04:05"), u.Format("15:04:05")))
}

// cutText truncates external text to n runes, plus an ellipsis.
func cutText(n int, text string) string {
	runes := []rune(text)
	if len(runes) <= n {
		return text
	}
	return string(runes[:n]) + "…"
}

// sentence appends a period to external text that lacks one.
func sentence(text string) string {
	if text == "" || strings.HasSuffix(text, ".") {
		return text
	}
	return text + "."
}

func abs(n int64) int64 { return max(n, -n) }

// checkStatus returns the answer of a health check as a status.
func checkStatus(c health.Check) backend.Status {
	levels := map[health.Answer]backend.Level{
		health.Healthy:  backend.Good,
		health.Impaired: backend.Caution,
		health.Failing:  backend.Bad,
		health.Unknown:  backend.Neutral,
	}
	return backend.Status{Level: levels[c.Answer], Word: health.Word(c.Label()), Why: c.Evidence}
}

// withCode escapes text and renders the parts between backticks as code.
func withCode(text string) template.HTML {
	parts := strings.Split(template.HTMLEscapeString(text), "`")
	if len(parts)%2 == 0 { // unbalanced
		return template.HTML(template.HTMLEscapeString(text))
	}
	for i := 1; i < len(parts); i += 2 {
		parts[i] = "<code>" + parts[i] + "</code>"
	}
	return template.HTML(strings.Join(parts, ""))
}

// backlogSize formats the size of a backlog.
func backlogSize(b clusterinfo.Backlog) string {
	if !b.Known {
		return format.Unknown
	}
	return format.Size(b.Bytes)
}

package web

import (
	"html/template"
	"io/fs"
	"regexp"
	"strings"
	"testing"
)

func TestIndentationIsRemovedFromMarkupButNotFromValues(t *testing.T) {
	const source = "{{range .}}{{with .}}{{if .}}<b>a</b>\r\n\r\n  <pre>{{.}}</pre>{{end}}{{else}}b\n\tc{{end}}{{end}}"
	page := template.Must(template.New("").Parse(source))
	unindent(page)

	var got strings.Builder
	err := page.Execute(&got, []string{"{\n  1\n}", ""})
	if want := "<b>a</b> <pre>{\n  1\n}</pre>b c"; err != nil || got.String() != want {
		t.Errorf("got %q, %v; want %q", &got, err, want)
	}
}

func TestPreformattedMarkupHasNoLineBreaks(t *testing.T) {
	preformatted := regexp.MustCompile(`(?s)<(?:pre|textarea)\b[^>]*>(.*?)</(?:pre|textarea)>`)
	files, _ := fs.Glob(embedded, "templates/*.html")
	for _, file := range files {
		source, _ := fs.ReadFile(embedded, file)
		for _, match := range preformatted.FindAllStringSubmatch(string(source), -1) {
			if strings.Contains(match[1], "\n") {
				t.Errorf("%s: unindent would join the lines of %q; write &#10; instead", file, match[0])
			}
		}
	}
}

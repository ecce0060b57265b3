package ca

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"
)

// A statement is a table header, a key with its value, a comment or an empty line of a TOML file.
type statement struct {
	text   string   // whole lines
	key    toml.Key // nil for a comment or an empty line
	header bool
}

// statements splits a valid TOML file. A statement ends at the first line with which it parses, so
// multi-line strings and arrays stay whole.
func statements(text string) (all []statement) {
	pending := ""
	for line := range strings.Lines(text) {
		continued := pending != ""
		pending += line
		if continued && !strings.ContainsAny(line, "]}") && !strings.Contains(line, `"""`) && !strings.Contains(line, "'''") {
			continue // parsing a long array at each line would take quadratic time
		}
		meta, err := toml.Decode(pending, new(struct{}))
		if err != nil {
			continue
		}

		s := statement{text: pending, header: strings.HasPrefix(strings.TrimSpace(pending), "[")}
		if keys := meta.Keys(); len(keys) > 0 {
			s.key = keys[0]
		}
		all = append(all, s)
		pending = ""
	}
	return append(all, statement{text: pending})
}

// setList returns the valid TOML file text with key in table set to values, which must be printable
// ASCII. All other statements are unchanged. It fails if the table has no header.
func setList(text string, table toml.Key, key string, values []string) (string, error) {
	if !strings.HasSuffix(text, "\n") {
		text += "\n"
	}
	all := statements(text)
	header := slices.IndexFunc(all, func(s statement) bool { return s.header && slices.Equal(s.key, table) })
	if header < 0 {
		return "", fmt.Errorf("the file has no line [%s]", table)
	}

	quoted := make([]string, len(values))
	for i, value := range values {
		quoted[i] = strconv.Quote(value)
	}
	line := fmt.Sprintf("%s = [%s]\n", key, strings.Join(quoted, ", "))

	last := header
	for i := header + 1; i < len(all) && !all[i].header; i++ {
		if all[i].key == nil {
			continue
		}
		last = i
		if strings.EqualFold(all[i].key.String(), key) { // the decoder ignores case too
			all[i].text = ""
			break
		}
	}
	all[last].text += line

	var edited strings.Builder
	for _, s := range all {
		edited.WriteString(s.text)
	}
	return edited.String(), nil
}

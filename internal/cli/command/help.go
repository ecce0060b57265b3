package command

import (
	"fmt"
	"io"
	"strings"
)

// Help is the text that --help prints before the list of flags. No line of it may start
// with a dash, because the tools that parse the help would read that line as a flag.
type Help struct {
	Description string // starts with the program's name
	Example     string // shell commands; Print indents them
}

// Print writes the help of the program called name, up to the heading of its flags.
// It omits empty parts.
func (h Help) Print(w io.Writer, name string) {
	if h.Description != "" {
		fmt.Fprintf(w, "%s\n\n", h.Description)
	}
	if h.Example != "" {
		fmt.Fprintf(w, "Example:\n  %s\n\n", strings.ReplaceAll(h.Example, "\n", "\n  "))
	}
	fmt.Fprintf(w, "Usage of %s:\n", name)
}

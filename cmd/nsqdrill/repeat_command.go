package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"nsqraft/internal/escape"
)

// wrapperVariable is set by drill.sh. Its value is a shell command that stands for nsqdrill with all
// arguments before "run".
const wrapperVariable = "NSQDRILL_WRAPPER"

// repeatCommand returns a command line that repeats the plan of this invocation of nsqdrill run.
func (p *program) repeatCommand(seed uint64) (string, error) {
	typed := p.args
	if p.wrapper != "" {
		typed = typed[slices.Index(typed, "run"):]
	}
	// A new command has none of the wrapper's flags.
	cmd, args, err := newRootCommand(p).Find(typed)
	if err == nil {
		err = cmd.ParseFlags(args)
	}
	if err != nil {
		return "", fmt.Errorf("parse the command line: %w", err)
	}

	words := append([]string{cmp.Or(p.wrapper, "nsqdrill"), "run"}, cmd.Flags().Args()...)
	cmd.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		if list, ok := f.Value.(pflag.SliceValue); ok {
			values = list.GetSlice()
		}
		for _, v := range values {
			// The token is a secret and must not appear in the report.
			if f.Name != "seed" && f.Name != "out" && f.Name != "lookupd-token" {
				words = append(words, escape.ShellWord("--"+f.Name+"="+v))
			}
		}
	})
	return strings.Join(append(words, fmt.Sprintf("--seed=%d", seed)), " "), nil
}

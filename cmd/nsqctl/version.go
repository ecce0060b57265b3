package main

import (
	"context"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/server/daemon"
	"nsqraft/internal/version"
)

// A build describes the version and source of this binary.
type build struct {
	Version   string `json:"version"`
	GoVersion string `json:"go_version"`
	Commit    string `json:"commit"` // empty: not built in a repository
	Date      string `json:"date"`   // of the commit
	Modified  bool   `json:"modified"`
}

func newVersionCommand(con *console) *cobra.Command {
	return &cobra.Command{
		Use: "version", Short: "Print the version; -o json adds the commit",
		Example: examples("nsqctl version", "nsqctl version -o json"),
		Args:    exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error {
			return con.show(cmd.Context(), func(context.Context) (*render.Page, error) {
				b := thisBuild()
				text := func(t *render.Writer) { t.Line(render.Plain, "%s", daemon.Version("nsqctl", b.Version)) }
				return &render.Page{Value: b, Rows: []build{b}, Text: text}, nil
			})
		},
	}
}

func thisBuild() build {
	b := build{Version: version.Version, GoVersion: runtime.Version()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return b
	}
	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			b.Commit = s.Value
		case "vcs.time":
			b.Date = s.Value
		case "vcs.modified":
			b.Modified = s.Value == "true"
		}
	}
	return b
}

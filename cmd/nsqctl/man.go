package main

import (
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/cobra/doc"

	"nsqraft/internal/version"
)

func newManCommand(con *console) *cobra.Command {
	return &cobra.Command{
		Use: "man DIR", Short: "Write the man pages for nsqctl and the daemons to a directory",
		Example: examples("nsqctl man ./man"),
		Args:    exactly("DIR"),
		RunE:    func(cmd *cobra.Command, args []string) error { return con.writeManPages(cmd.Root(), args[0]) },
	}
}

func (con *console) writeManPages(root *cobra.Command, dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("create the directory: %w", err)
	}

	root.DisableAutoGenTag = true // the tag contains the current date
	header := &doc.GenManHeader{Section: "1", Source: "nsqctl " + version.Version, Manual: "NSQ"}
	if err := doc.GenManTree(root, header, dir); err != nil {
		return fmt.Errorf("write the man pages: %w", err)
	}

	for _, a := range apps {
		header := &doc.GenManHeader{Section: "1", Source: a.name + " " + version.Version, Manual: "NSQ"}
		if err := doc.GenManTree(a.manual(), header, dir); err != nil {
			return fmt.Errorf("write the man pages: %w", err)
		}
	}

	con.note("to read the main page, run: man -l %s/nsqctl.1", dir)
	return nil
}

// manual returns a cobra command that describes the daemon, for generating its man page.
func (a *app) manual() *cobra.Command {
	cmd := &cobra.Command{
		Use: a.name, Short: a.does, DisableAutoGenTag: true, Run: func(*cobra.Command, []string) {},
		Long: a.does + ". Each option can also be set in the --config file or in an\n" +
			"environment variable. nsqctl config example " + a.name + " prints an example file.",
	}
	cmd.Flags().String("config", "", "TOML configuration `file`")
	cmd.Flags().Bool("version", false, "print the version and exit")
	for _, s := range a.settings() {
		usage := strings.NewReplacer("<", "\\<", "_", "\\_", "*", "\\*").Replace(s.Usage) // the generator parses Markdown
		cmd.Flags().String(s.Flag, s.Value, usage)
	}
	return cmd
}

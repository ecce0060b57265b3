package main

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/ca"
	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/format"
)

const day = 24 * time.Hour

func newTLSCommand(con *console) *cobra.Command {
	dir := ""
	years := 0
	begin := &cobra.Command{
		Use: "init", Short: "Create a certificate authority (CA): ca.pem and its private key ca.key",
		Example: examples("nsqctl tls init --dir=./tls"),
		Args:    exactly(),
		RunE:    func(*cobra.Command, []string) error { return con.createCA(dir, years) },
	}
	begin.Flags().IntVar(&years, "years", 10, "validity period in `years`")

	issue := newTLSIssueCommand(con, &dir)

	revoke := &cobra.Command{
		Use: "revoke FILE...", Short: "Revoke certificates by adding them to the revocation list in ca.pem",
		Example: examples("nsqctl tls revoke ./tls/queue1.pem --dir=./tls"),
		Long: "Revokes certificates that this CA issued. The revocation list is stored in\n" +
			"ca.pem: copy that file to the hosts. The daemons reload it within seconds and\n" +
			"close the connections that use a revoked certificate.",
		Args: oneOrMore("FILE", "FILE"),
		RunE: func(_ *cobra.Command, args []string) error { return con.revokeCertificates(dir, args) },
	}

	for _, cmd := range []*cobra.Command{begin, issue, revoke} {
		cmd.Flags().StringVar(&dir, "dir", ".", "`directory` of the CA")
	}

	authority := ""
	show := &cobra.Command{
		Use: "show FILE", Short: "Show a certificate and check it for problems",
		Example: examples("nsqctl tls show ./tls/lookup1.pem", "nsqctl tls show lookup1.pem --ca=./tls/ca.pem"),
		Args:    exactly("FILE"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return con.show(cmd.Context(), func(context.Context) (*render.Page, error) {
				return certificatePage(args[0], authority, time.Now())
			})
		},
	}
	show.Flags().StringVar(&authority, "ca", "",
		"`file` with the CA certificates to verify against (default: ca.pem in the directory of FILE, if it exists)")

	return group("tls", "Create, inspect and revoke TLS certificates for the daemons", begin, issue, revoke, show)
}

func (con *console) createCA(dir string, years int) error {
	a, err := ca.Create(dir, time.Duration(years)*365*day)
	if err != nil {
		return caFailure(err)
	}
	con.note("created %s, valid until %s; do not copy %s to the cluster's hosts",
		a.Path("ca.pem"), a.Expiry().Format(time.DateOnly), a.Path("ca.key"))
	return nil
}

func (con *console) revokeCertificates(dir string, files []string) error {
	a, err := ca.Open(dir)
	if err != nil {
		return caFailure(err)
	}
	for _, file := range files {
		name, err := a.Revoke(file)
		if err != nil {
			return caFailure(err)
		}
		con.note("revoked the certificate of %s; copy %s to the hosts", name, a.Path("ca.pem"))
	}
	return nil
}

// caFailure adds the exit code and the hint to an error of package ca.
func caFailure(err error) error {
	e, ok := errors.AsType[*ca.Error](err)
	if !ok {
		return err
	}
	switch e.Reason {
	case ca.NoAuthority:
		return &failure{exitFailed, err, "create a CA with nsqctl tls init, or specify its directory with --dir"}
	case ca.FileExists:
		return &failure{exitFailed, err, "move or delete the file to create a new one"}
	case ca.OtherIssuer:
		return &failure{exitFailed, err, "specify the directory of the issuing CA with --dir"}
	case ca.InvalidHost:
		return &failure{exitUsage, err, "specify host names and IP addresses without a port"}
	case ca.InvalidArgument:
		return &failure{exitUsage, err, ""}
	}
	return err
}

// A certificateReport is the output of tls show.
type certificateReport struct {
	File      string    `json:"file"`
	Subject   string    `json:"subject"`
	Names     []string  `json:"names"` // DNS names and IP addresses
	Issuer    string    `json:"issuer"`
	NotBefore time.Time `json:"not_before"`
	NotAfter  time.Time `json:"not_after"`
	Authority bool      `json:"authority"`
	Problems  []string  `json:"problems"`
}

func certificatePage(file, authority string, now time.Time) (*render.Page, error) {
	chain, err := ca.ReadChain(file)
	if err != nil {
		return nil, &failure{exitFailed, err, ""}
	}

	if beside := filepath.Join(filepath.Dir(file), "ca.pem"); authority == "" && filepath.Base(file) != "ca.pem" {
		if _, err := os.Stat(beside); err == nil {
			authority = beside
		}
	}

	c := chain[0]
	s := certificateReport{File: file, Subject: c.Subject.CommonName, Names: ca.Names(c),
		Issuer:    cmp.Or(c.Issuer.CommonName, c.Issuer.String()),
		NotBefore: c.NotBefore, NotAfter: c.NotAfter, Authority: c.IsCA, Problems: []string{}}
	for _, wrong := range ca.Check(chain, authority, now) {
		s.Problems = append(s.Problems, wrong.Error())
	}

	pg := &render.Page{Value: s, Rows: []certificateReport{s}, Text: func(t *render.Writer) {
		t.Line(render.Plain, "%s, signed by %s", s.Subject, s.Issuer)
		t.Line(render.Plain, "names  %s", format.OrDash(strings.Join(s.Names, ", ")))
		t.Line(render.Plain, "valid  %s to %s", s.NotBefore.Format(time.DateOnly), s.NotAfter.Format(time.DateOnly))
		for _, wrong := range s.Problems {
			t.Line(render.Bad, "problem: %s", wrong)
		}
	}}
	if len(s.Problems) > 0 {
		pg.Err = &failure{code: exitFailed}
	}
	return pg, nil
}

package main

import (
	"crypto/x509"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/ca"
	"nsqraft/internal/cli/typed"
	"nsqraft/internal/server/access"
)

// issueOptions holds the flags of tls issue.
type issueOptions struct {
	days               int
	role               string
	publish, subscribe []string // nil if the flag is absent
	ifMissing          bool
}

// newTLSIssueCommand returns tls issue. dir receives the value of --dir.
func newTLSIssueCommand(con *console, dir *string) *cobra.Command {
	var o issueOptions
	cmd := &cobra.Command{
		Use: "issue NAME [ADDRESS...]", Short: "Issue a host certificate: NAME.pem and NAME.key",
		Example: examples("nsqctl tls issue lookup1 lookup1.example.com 10.0.0.1 --role=member --dir=./tls",
			"nsqctl tls issue shop --publish='orders,logs.*' --subscribe=payments --dir=./tls"),
		Long: "Issues a certificate for the host or application NAME and for each additional\n" +
			"host name or IP address. It is valid for both server and client authentication.\n\n" +
			"With --role, the certificate is also added to users.toml in the CA's directory.\n" +
			"Install that file as the --auth-file of every nsqlookupd and nsqd.\n\n" +
			"--publish and --subscribe set the user's topic permissions, and imply the role\n" +
			"publisher. Each flag replaces its list, and an empty value clears the list.\n" +
			"Without the flag, the list is kept, so a renewal needs neither.\n\n" +
			"With --if-missing, the command can be repeated. If it changes a file, it prints\n" +
			"a line that starts with \"issued\" or \"updated\" to standard error.",
		Args: oneOrMore("NAME", "ADDRESS"),
		RunE: func(_ *cobra.Command, args []string) error { return o.run(con, *dir, args) },
	}

	flags := cmd.Flags()
	flags.StringVar(&o.role, "role", "",
		"`role` of the certificate in users.toml: viewer, publisher, nsqd, operator, admin or member (default: users.toml is not changed)")
	flags.StringArrayVar(&o.publish, "publish", nil, "comma-separated `topics` or patterns, such as 'logs.*', that the user may publish to")
	flags.StringArrayVar(&o.subscribe, "subscribe", nil, "comma-separated `topics` or patterns that the user may subscribe to")
	flags.BoolVar(&o.ifMissing, "if-missing", false, "if a valid NAME.pem exists, keep it and only update users.toml")
	flags.IntVar(&o.days, "days", 365, "validity period in `days`, limited by the CA's expiry")
	return cmd
}

// run implements tls issue. hosts starts with the certificate's name.
func (o *issueOptions) run(con *console, dir string, hosts []string) error {
	name := hosts[0]
	a, err := ca.Open(dir)
	if err != nil {
		return caFailure(err)
	}
	role, topics, err := o.permissions()
	if err != nil {
		return err
	}

	unlock := a.Lock()
	defer unlock()
	if role == access.Public {
		return o.issue(con, a, hosts)
	}
	grant, err := a.PlanGrant(name, role, topics) // before any file is written
	if err != nil {
		return err
	}
	if err := o.issue(con, a, hosts); err != nil {
		return err
	}
	if err := grant.Write(); err != nil {
		return err
	}

	file := a.Path(ca.UsersFile)
	if grant.Changed {
		con.note("updated %s; install it on every nsqlookupd and nsqd", file)
	}
	con.note("%s has role %s in %s", name, role, file)
	switch {
	case grant.Topics.Listed() && !grant.Enforced:
		con.note("warning: topic permissions are not enforced; when all applications have theirs, add %s = true as the first line of %s",
			access.EnforceKey, file)
	case role == access.Publisher && !grant.Topics.Listed() && grant.Enforced:
		con.note("warning: %s has access to no topic; repeat the command with --if-missing, and --publish or --subscribe", name)
	}
	return nil
}

// permissions returns the role and the topic lists that the flags request. The role is Public if they
// request neither.
func (o *issueOptions) permissions() (role access.Role, topics access.Topics, err error) {
	topics = access.Topics{Publish: topicList(o.publish), Subscribe: topicList(o.subscribe)}
	if topics.Listed() {
		role = access.Publisher
	}
	if o.role != "" {
		if err := role.UnmarshalText([]byte(o.role)); err != nil {
			return role, topics, usageError("", "--role: %w", err)
		}
	}
	if err := topics.Validate(role); err != nil {
		return role, topics, usageError("", "%w", err)
	}
	return role, topics, nil
}

// topicList splits the values of a repeatable flag at commas. It returns nil only for an absent flag.
func topicList(values []string) []string {
	if len(values) == 0 {
		return nil
	}
	return append([]string{}, typed.List(strings.Join(values, ","))...)
}

// issue writes the certificate, unless --if-missing keeps an existing one.
func (o *issueOptions) issue(con *console, a *ca.Authority, hosts []string) (err error) {
	name := hosts[0]
	var cert *x509.Certificate
	if o.ifMissing {
		if cert, err = a.Existing(name, hosts); err != nil {
			return caFailure(err)
		}
	}
	verb := "kept"
	if cert == nil {
		verb = "issued"
		if cert, err = a.Issue(name, hosts, time.Duration(o.days)*day); err != nil {
			return caFailure(err)
		}
	}
	con.note("%s %s for %s, valid until %s", verb, a.Path(name+".pem"), strings.Join(hosts, ", "), cert.NotAfter.Format(time.DateOnly))
	warnOfNamesakes(con, a, cert)
	return nil
}

// warnOfNamesakes warns if cert has the role of a user who has another name. Names match regardless of case.
func warnOfNamesakes(con *console, a *ca.Authority, cert *x509.Certificate) {
	namesakes, err := a.Namesakes(cert)
	if err != nil {
		con.note("warning: cannot check which role the certificate has: %v", err)
	}
	for _, n := range namesakes {
		con.note("warning: the name %s matches user %s in %s, which can give this certificate the role %s; "+
			"if that is not intended, delete its key and choose another name",
			n.Name, n.User, a.Path(ca.UsersFile), n.Role)
	}
}

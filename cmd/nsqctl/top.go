package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"nsqraft/cmd/nsqctl/internal/render"
	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/admin/format"
)

// topOptions holds the flags of top.
type topOptions struct {
	listing int // index into listings
	sort    int // index of the sort column
	reverse bool
	match   pattern
	most    int           // maximum rows; 0 shows all
	pages   int           // reports to print in non-interactive mode; 0 is unlimited
	every   time.Duration // polling interval
}

func newTopCommand(p *program) *cobra.Command {
	var o topOptions
	list := listings[0].name
	sort := ""
	cmd := &cobra.Command{
		Use: "top", Short: "Show live statistics of topics, channels, nsqds or clients",
		Example: examples("nsqctl top", "nsqctl top --by=channels --sort=depth", "nsqctl top --count=1 -o json"),
		Long: "Shows continuously updated statistics and rates of topics, channels, nsqds or\n" +
			"clients. Keys:\n\n" +
			"  tab, 1-4   switch the list\n" +
			"  s, S       sort by the next or previous column\n" +
			"  r          reverse the sort order\n" +
			"  /          filter by name\n" +
			"  space      pause or resume updates\n" +
			"  up, down   scroll\n" +
			"  q          quit\n\n" +
			"Without a terminal, or with an output format other than table, it prints one\n" +
			"report per --watch interval.",
		Args: exactly(),
		RunE: func(cmd *cobra.Command, _ []string) error { return p.runTop(cmd.Context(), &o, list, sort) },
	}

	flags := cmd.Flags()
	flags.StringVar(&list, "by", list, "`list` to show: "+listingNames())
	flags.StringVar(&sort, "sort", "", "`column` to sort by, such as depth or fin/s (default: the first numeric column)")
	flags.BoolVarP(&o.reverse, "reverse", "r", false, "reverse the sort order")
	flags.Var(&o.match, "match", "show only rows with a name that fully matches this regular `expression`")
	flags.IntVar(&o.most, "limit", 20, "maximum rows per report in non-interactive mode; 0 shows all rows")
	flags.IntVar(&o.pages, "count", 0, "print this many reports and exit")
	return cmd
}

// runTop runs top. list and sort are the values of --by and --sort.
func (p *program) runTop(ctx context.Context, o *topOptions, list, sort string) error {
	if err := o.set(list, sort); err != nil {
		return err
	}
	if o.most < 0 || o.pages < 0 {
		return usageError("", "--limit and --count must not be negative")
	}
	o.every = p.console.watch
	if o.every == 0 {
		o.every = time.Second
	}

	addresses, _, err := p.daemons.discover(ctx)
	if err != nil {
		return err
	}
	poller, stop, err := p.poll(ctx, addresses, o.every)
	if err != nil {
		return err
	}
	defer stop()

	if p.console.output == "table" && o.pages == 0 && render.IsTerminal(p.console.stdout) && render.IsTerminal(p.console.stdin) {
		return p.screen(ctx, poller, o)
	}
	return p.topPages(ctx, poller, o)
}

func listingNames() string {
	var names []string
	for _, l := range listings {
		names = append(names, l.name)
	}
	return strings.Join(names, ", ")
}

// set selects the list and the sort column by name. An empty sort selects the default column.
func (o *topOptions) set(list, sort string) error {
	o.listing = slices.IndexFunc(listings, func(l listing) bool { return l.name == list })
	if o.listing < 0 {
		return usageError("", "--by must be one of %s, not %q", listingNames(), list)
	}
	columns := listings[o.listing].columns
	if sort == "" {
		o.sort = defaultSort(columns)
		return nil
	}
	var names []string
	for _, c := range columns {
		names = append(names, strings.ToLower(strings.ReplaceAll(c.Name, " ", "-")))
	}
	o.sort = slices.Index(names, strings.ToLower(strings.ReplaceAll(sort, " ", "-")))
	if o.sort < 0 {
		return usageError("", "--sort must be one of %s, not %q", strings.Join(names, ", "), sort)
	}
	return nil
}

// defaultSort returns the index of the first numeric column.
func defaultSort(columns []render.Column[topRow]) int {
	return max(0, slices.IndexFunc(columns, func(c render.Column[topRow]) bool { return c.Right }))
}

func (o *topOptions) keep(r *topRow) bool {
	return !o.match.given() || slices.ContainsFunc(strings.Split(r.names(), "\n"), func(name string) bool {
		return name != "" && o.match.ok(name)
	})
}

// topPages prints a report after each polling round, for non-interactive use.
func (p *program) topPages(ctx context.Context, poller *clusterinfo.Poller, o *topOptions) error {
	var r rates
	r.observe(poller.View())
	list := listings[o.listing]
	for page := 1; ; page++ {
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(o.every):
		}

		asking, cancel := context.WithTimeout(ctx, p.daemons.timeout)
		poller.Refresh(asking) // daemons that time out keep their previous statistics
		cancel()
		if ctx.Err() != nil {
			return nil
		}

		v := poller.View()
		r.observe(v)
		rows := arrange(list.rows(ctx, p, v, &r), list.columns[o.sort], o.reverse, o.keep)
		if o.most > 0 {
			rows = rows[:min(o.most, len(rows))]
		}

		if err := p.console.write(p.topPage(v, list.sortedBy(o.sort), rows)); err != nil {
			return err
		}
		if page == o.pages {
			return nil
		}
	}
}

func (p *program) topPage(v *clusterinfo.View, columns []render.Column[topRow], rows []topRow) *render.Page {
	return &render.Page{Value: rows, Text: func(t *render.Writer) {
		t.Line(render.Heading, "%s %s", v.At.Format("15:04:05"), p.health.summary(v))
		render.Table(t, columns, rows)
		t.Blank()
	}}
}

// summary returns a one-line summary of the cluster.
func (hc *healthChecker) summary(v *clusterinfo.View) string {
	sum := hc.totals(v)
	s := fmt.Sprintf("%s, %s, depth %s, %s in flight, %s",
		format.Count(sum.Nodes, "nsqd"), format.Count(sum.Topics, "topic"),
		format.Integer(sum.Depth), format.Integer(sum.InFlight), format.Count(int(sum.Clients), "consumer"))
	if sum.Stale > 0 {
		s += fmt.Sprintf("; %d not responding", sum.Stale)
	}
	if c, _ := v.Cluster(); c != nil && c.Role != "alone" {
		s += fmt.Sprintf("; leader %s, term %d, %s", format.OrDash(c.Leader), c.Term, tolerance(c.FailureTolerance))
	}
	return s
}

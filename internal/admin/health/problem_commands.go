package health

import (
	"slices"
	"strings"

	"nsqraft/internal/admin/clusterinfo"
	"nsqraft/internal/api/progress"
	"nsqraft/internal/escape"
)

// defaultLookupd is the address that nsqctl uses without --lookupd-http-address.
const defaultLookupd = "127.0.0.1:4161"

// nsqctl returns a shell command line that runs an nsqctl command against this deployment. It quotes
// args, but not command. It omits an nsqlookupd address that contains credentials.
func (e *evaluation) nsqctl(command string, args ...string) string {
	var flag []string
	if i := slices.IndexFunc(e.view.Lookupds, func(u *clusterinfo.Lookupd) bool { return u.State == clusterinfo.Up }); i >= 0 {
		if address := e.view.Lookupds[i].Address; address != defaultLookupd && !strings.Contains(address, "@") {
			flag = []string{escape.ShellWord("--lookupd-http-address=" + address)}
		}
	}
	words := make([]string, len(args))
	for i, arg := range args {
		words[i] = escape.ShellWord(arg)
	}
	if slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		return strings.Join(slices.Concat([]string{"nsqctl", command}, flag, []string{"--"}, words), " ")
	}
	return strings.Join(slices.Concat([]string{"nsqctl", command}, words, flag), " ")
}

// defaultCommand returns the command that fixes p, if one does so without losing messages, and
// otherwise the command that shows its details.
func (e *evaluation) defaultCommand(p *Problem) string {
	verb := "describe"
	switch p.Kind {
	case KindTopicPaused, KindPaused, KindTopicPartlyPaused, KindPartlyPaused, KindPausedInRegistry:
		verb = "unpause"
	}
	switch {
	case p.Channel != "":
		return e.nsqctl("channel "+verb, p.Topic, p.Channel)
	case p.Topic != "":
		return e.nsqctl("topic "+verb, p.Topic)
	case p.Kind == KindReloadFailed, p.Kind == KindRestartRequired, p.OfClients():
		return e.nsqctl("doctor")
	case p.Kind == KindNoCopies, p.reason == progress.NotReplicated:
		return e.nsqctl("nsqd replication")
	case p.Kind == KindNSQDGone, p.OfAllNSQDs():
		return e.nsqctl("nsqd ls")
	case p.NSQD != "" && e.view.Node(p.NSQD) != nil && !e.view.Node(p.NSQD).Stale():
		return e.nsqctl("nsqd describe", p.NSQD)
	case p.NSQD == "" && Replicated(e.view):
		return e.nsqctl("cluster status")
	}
	return e.nsqctl("doctor")
}

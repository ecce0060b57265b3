package env

import (
	"strings"
	"testing"
)

func TestLikelyMisspeltPlaceholdersGetAWarning(t *testing.T) {
	for _, tt := range []struct {
		kind          Kind
		command, want string
	}{
		{Custom, "ls {data}", "did you mean {data-path}?"},
		{Custom, `ls "{data_dir}"`, "did you mean {data-path}?"},
		{Custom, "kill {PID}", "did you mean {pid}?"},
		{Kill, "ssh {ndoe} true", "did you mean {node}?"},
		{Kill, "ssh {host} true", "did you mean {node-host}?"},
		{Kill, "ssh {node_host} true", "did you mean {node-host}?"},
		{Kill, "echo {fault_ms}", "did you mean {fault-ms}?"},
		{Kill, "echo {nodes}", "did you mean {node}?"},
		{Kill, "kill {pid}", "the placeholders are {node}, {http}, {tcp}, {other}, " +
			"{node-host}, {node-daemon}, {other-host}, {fault-kind}, {fault-percent}, {fault-ms}"},
		{Custom, "echo {node} {pid} {data-path}", ""},
		{Custom, "echo ${data} %{http_code} {} {a,b} | awk '{print}'", ""},
	} {
		got := strings.Join(PlaceholderWarnings(tt.kind, tt.command), "\n")
		if !strings.HasSuffix(got, tt.want) || (tt.want == "" && got != "") {
			t.Errorf("%s: got %q, want %q", tt.command, got, tt.want)
		}
	}
}

func TestNetworkCommandOutsideTheTargetGetsAWarning(t *testing.T) {
	const rule, enter = "iptables -I INPUT -j DROP", "nsenter -t {pid} -n "
	for _, tt := range []struct {
		env     Env
		command string
		want    bool
	}{
		{&Processes{name: "netns"}, rule, true},
		{&Processes{name: "netns"}, enter + rule, false},
		{&Processes{name: "processes"}, enter + rule, true},
		{&Processes{name: "processes"}, "ls /etc {tcp}", false},
		{&Hooks{}, "ssh {node} " + rule, false},
	} {
		if got := (Commands{Begin: tt.command}).NetworkWarning(tt.env); (got != "") != tt.want {
			t.Errorf("%s in %s: got %q, want a warning: %v", tt.command, tt.env.Name(), got, tt.want)
		}
	}
}

package timing

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"nsqraft/interop/internal/harness"
)

// consumerStartLimit is the time that "Client configuration" in the manual promises.
const consumerStartLimit = 10 * time.Second

// tutorialMembers are the HTTP addresses in the examples.
var tutorialMembers = []string{"127.0.0.1:4161", "127.0.0.1:4261", "127.0.0.1:4361"}

// A consumerExample is a consumer from the manual, with a topic of its own.
type consumerExample struct {
	name, topic string
	script      string // for bash; it contains tutorialMembers
}

var memberFaults = map[string]func(*testing.T, *harness.Node){
	"killed": func(_ *testing.T, n *harness.Node) { n.Kill() },
	"frozen": func(_ *testing.T, n *harness.Node) { n.Halt() },
	// The member would catch up within moments if it could reach the others.
	"empty": func(t *testing.T, n *harness.Node) {
		n.Kill()
		n.Args = slices.DeleteFunc(n.Args, func(arg string) bool { return strings.HasPrefix(arg, "--initial-cluster=") })
		n.Restart("--data-path="+t.TempDir(), "--join="+harness.FreeAddr(t))
		harness.AwaitPing(t, n.Process, n.HTTP)
	},
}

// TestManualsConsumersStartWhileAnyMemberFails covers the examples without TLS. TestClientLibraries in
// package production covers the others.
func TestManualsConsumersStartWhileAnyMemberFails(t *testing.T) {
	harness.SkipAgainstUpstream(t)
	examples := slices.Concat(commandExamples(t), []consumerExample{goExample(t), pythonExample(t)})

	// The cases mostly wait, so they overlap. Their starts are staggered, because those need the CPU.
	var cases sync.WaitGroup
	defer cases.Wait()
	for i := range tutorialMembers {
		for name, fault := range memberFaults {
			cases.Go(func() {
				t.Run(fmt.Sprintf("n%d %s", i+1, name), func(t *testing.T) {
					c := harness.StartCluster(t)
					d := harness.StartNSQDOf(t, "ours", harness.TCPAddrs(c.Nodes)...)
					for _, e := range examples {
						d.CreateTopic(e.topic)
						d.CreateChannel(e.topic, "billing")
						harness.Eventually(t, harness.ReadyTimeout, e.topic+" is listed", harness.Listed(harness.HTTPAddrs(c.Nodes), e.topic, d.HTTP))
					}
					fault(t, c.Nodes[i])
					wantAllToReceive(t, c, d, examples)
				})
			})
			time.Sleep(1500 * time.Millisecond)
		}
	}
}

// wantAllToReceive starts the examples, and publishes to their topics until each has printed a message.
func wantAllToReceive(t *testing.T, c *harness.Cluster, d *harness.NSQD, examples []consumerExample) {
	var addresses []string
	for i, n := range c.Nodes {
		addresses = append(addresses, tutorialMembers[i], n.HTTP)
	}
	type consumer struct {
		*harness.Process
		topic string
		begun time.Time
	}
	var waiting []consumer
	for _, e := range examples {
		p := harness.NewProcess(t, e.name, "bash", "-c", strings.NewReplacer(addresses...).Replace(e.script))
		waiting = append(waiting, consumer{p, e.topic, time.Now()})
		p.MustStart()
	}

	for len(waiting) > 0 {
		time.Sleep(200 * time.Millisecond)
		waiting = slices.DeleteFunc(waiting, func(c consumer) bool {
			elapsed := time.Since(c.begun).Round(100 * time.Millisecond)
			switch {
			case c.Logs("hello\n", 0)() == nil:
				t.Logf("%s received a message after %v", c.Name, elapsed)
			case elapsed >= consumerStartLimit:
				t.Errorf("%s received no message within %v", c.Name, elapsed)
			default:
				d.Publish(c.topic, "hello") // nsqctl tail prints only new messages
				return false
			}
			return true
		})
	}
}

// quoted returns the first match of pattern's only group in a file of the repository.
func quoted(t *testing.T, file, pattern string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", file))
	if err != nil {
		t.Fatal(err)
	}
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no match for %s", file, pattern)
	}
	return string(match[1])
}

func commandExamples(t *testing.T) []consumerExample {
	const tutorial = "docs/getting-started/tutorial.md"
	const ports = "127.0.0.1:{4161,4261,4361}"
	expanded := strings.Replace(quoted(t, "README.md", `\./bin/(nsq_tail .*)`), ports, "{"+strings.Join(tutorialMembers, ",")+"}", 1)
	if !strings.Contains(expanded, tutorialMembers[0]) {
		t.Fatalf("the README's consumer does not name %s: %s", ports, expanded)
	}

	bin := "exec " + harness.NSQRaftBin("") + "/"
	examples := []consumerExample{{"nsq_tail", "demo", bin + expanded}}
	export := quoted(t, tutorial, `(export NSQ_LOOKUPD_HTTP_ADDRESSES=.*)`)
	for _, topic := range []string{"greetings", "invoices"} {
		command := quoted(t, tutorial, `\./bin/(nsqctl tail `+topic+`.*)`)
		examples = append(examples, consumerExample{"nsqctl tail " + topic, topic, export + "; " + bin + command})
	}
	return examples
}

const clientsPage = "docs/getting-started/clients.md"

// goExample compiles the consumer once, with its addresses as arguments.
func goExample(t *testing.T) consumerExample {
	source := quoted(t, clientsPage, "(?s)The consumer, which runs until Ctrl-C:\n\n```go\n(.*?)```")
	for i, address := range tutorialMembers {
		source = strings.Replace(source, `"`+address+`"`, fmt.Sprintf("os.Args[%d]", i+1), 1)
	}
	program := filepath.Join(t.TempDir(), "consumer")
	harness.BuildExample(t, program, harness.WriteFile(t, "consumer.go", source))
	return consumerExample{"Go", "orders", "exec '" + program + "' " + strings.Join(tutorialMembers, " ")}
}

// pythonExample uses the stand-in for pynsq, unless NSQRAFT_PYNSQ names the library's directory.
func pythonExample(t *testing.T) consumerExample {
	source := quoted(t, clientsPage, "(?s)The consumer:\n\n```python\n(.*?)```")
	source = strings.Replace(source, `"orders"`, `"python"`, 1)
	// Without pynsq's shuffle, each member is certain to be the first in some case.
	source = "import random\nrandom.shuffle = lambda members: None\n" + source
	library := os.Getenv("NSQRAFT_PYNSQ")
	if library == "" {
		library = "production/testdata/clients/standin"
	}
	return consumerExample{"Python", "python", "PYTHONPATH='" + library + "' exec python3 -B - <<'END'\n" + source + "END\n"}
}
